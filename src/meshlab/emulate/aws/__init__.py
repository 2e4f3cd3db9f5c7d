"""The AWS emulator: a proxy in front of moto, the AWS mocking library, that adds the AWS behaviour that moto lacks.

It aims to reject everything that AWS rejects, so that a plan that succeeds here is valid on AWS. Start reading
at :class:`meshlab.emulate.aws.cloud.AwsCloud`.
"""
