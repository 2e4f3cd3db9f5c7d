# The subset of terraform-aws-modules/elb/aws (4.0.2) that attaches machines to a load balancer.
variable "name" { default = "" }
variable "listener" { default = [] }
variable "instances" { default = [] }

resource "aws_elb" "this" {
  name      = var.name
  instances = var.instances

  dynamic "listener" {
    for_each = var.listener
    content {
      lb_port       = listener.value.lb_port
      instance_port = listener.value.instance_port
    }
  }
}
