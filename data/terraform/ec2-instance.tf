# The subset of terraform-aws-modules/ec2-instance/aws (6.4.0) that defines a machine. Before 6.0, disks were lists.
variable "create" { default = true }
variable "name" { default = "" }
variable "tags" { default = {} }
variable "instance_type" { default = "t3.micro" }
variable "availability_zone" { default = null }
variable "subnet_id" { default = null }
variable "private_ip" { default = null }
variable "associate_public_ip_address" { default = null }
variable "vpc_security_group_ids" { default = [] }
variable "root_block_device" { default = null }

resource "aws_instance" "this" {
  count                       = var.create ? 1 : 0
  instance_type               = var.instance_type
  availability_zone           = var.availability_zone
  subnet_id                   = var.subnet_id
  private_ip                  = var.private_ip
  associate_public_ip_address = var.associate_public_ip_address
  vpc_security_group_ids      = var.vpc_security_group_ids
  tags                        = merge(var.tags, { Name = var.name })

  dynamic "root_block_device" {
    for_each = var.root_block_device == null ? [] : flatten([var.root_block_device])
    content {
      volume_size = try(root_block_device.value.size, root_block_device.value.volume_size, null)
      volume_type = try(root_block_device.value.type, root_block_device.value.volume_type, null)
      iops        = try(root_block_device.value.iops, null)
      throughput  = try(root_block_device.value.throughput, null)
    }
  }
}

output "id" { value = one(aws_instance.this[*].id) }
output "private_ip" { value = one(aws_instance.this[*].private_ip) }
output "availability_zone" { value = one(aws_instance.this[*].availability_zone) }
