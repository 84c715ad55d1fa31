variable "name" {
  description = "Name of the cluster, and prefix of the names of all resources."
  type        = string
  default     = "carillon"
  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{1,20}$", var.name))
    error_message = "Want 2 to 21 lower-case letters, digits and -, starting with a letter."
  }
}

variable "region" {
  description = "Region of all resources."
  type        = string
}

variable "vpc_cidr" {
  description = "Address range of the new network, a /16 to /20."
  type        = string
  default     = "10.42.0.0/16"
  validation {
    condition     = can(cidrsubnet(var.vpc_cidr, 4, 0))
    error_message = "Want a network such as 10.42.0.0/16."
  }
}

variable "binary_url" {
  description = "Address from which machines download the program: s3://BUCKET/KEY in this cluster's bucket, which the first apply creates."
  type        = string
  validation {
    condition     = startswith(var.binary_url, "s3://")
    error_message = "Want s3://BUCKET/KEY."
  }
}

variable "binary_sha256" {
  description = "SHA-256 of the program, in hexadecimal. Machines refuse any other program."
  type        = string
  validation {
    condition     = can(regex("^[0-9a-f]{64}$", var.binary_sha256))
    error_message = "Want 64 hexadecimal digits."
  }
}

variable "bucket" {
  description = "Name of the new bucket for jobs and the program."
  type        = string
}

variable "coordinator_secrets" {
  description = "Names of three secrets in Secrets Manager, for c1, c2 and c3: each holds the directory that carillon cluster ca issue made, as the base64 of a .tar.gz. Create them by hand, so that no key is in Terraform's state."
  type        = list(string)
  validation {
    condition     = length(var.coordinator_secrets) == 3
    error_message = "Want three names, one for each coordinator."
  }
}

variable "token_secret" {
  description = "Name of the secret in Secrets Manager that holds the join token, as carillon cluster ca token prints it."
  type        = string
}

variable "coordinator_type" {
  description = "Instance type of the three coordinators, which are not spot."
  type        = string
  default     = "t3.small"
}

variable "node_types" {
  description = "Instance types of the nodes, with one kind of GPU. With more types, spot capacity is more likely. A job must fit the smallest."
  type        = list(string)
  default     = ["g5.xlarge", "g5.2xlarge", "g5.4xlarge"]
  validation {
    condition     = length(var.node_types) > 0 && length(distinct([for t in var.node_types : try(regex("^[gp][^.]*", t), "cpu")])) == 1
    error_message = "Want GPU types of one family, such as g5, or only types without a GPU: a job refuses machines that compute other bits."
  }
}

variable "node_zone" {
  description = "Zone of all nodes, such as us-east-1a. Empty: the first that offers the first of node_types."
  type        = string
  default     = ""
}

variable "node_disk_gb" {
  description = "Disk of each node, in GB. It holds the image, the GPU's plugin, the base model and the tokenized data."
  type        = number
  default     = 100
}

variable "node_count" {
  description = "Number of nodes, or with autoscale their maximum. Without it they are paid for also while no job runs; set 0 to pause."
  type        = number
}

variable "autoscale" {
  description = "Start as many nodes as the jobs could use, from none to node_count."
  type        = bool
  default     = false
}

variable "devices" {
  description = "Devices of each node, as for carillon node --devices."
  type        = string
  default     = "all"
}

variable "coordinator_ami" {
  description = "SSM parameter with the coordinators' image."
  type        = string
  default     = "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64"
}

variable "node_ami" {
  description = "SSM parameter with the nodes' image; GPUs need one with NVIDIA's driver 580 or later."
  type        = string
  default     = "/aws/service/deeplearning/ami/x86_64/base-oss-nvidia-driver-gpu-amazon-linux-2023/latest/ami-id"
}

variable "user_cidrs" {
  description = "Addresses from which users reach the coordinators' port 7400, inside the network or through a VPN. Empty: only through a tunnel."
  type        = list(string)
  default     = []
  validation {
    condition     = !contains(var.user_cidrs, "0.0.0.0/0") && !contains(var.user_cidrs, "::/0")
    error_message = "Must not be the whole internet: give the addresses of your office or VPN."
  }
}

variable "prometheus_cidrs" {
  description = "Addresses from which Prometheus reads the coordinators' port 9464, over plain HTTP. Empty: only through a tunnel."
  type        = list(string)
  default     = []
  validation {
    condition     = !contains(var.prometheus_cidrs, "0.0.0.0/0") && !contains(var.prometheus_cidrs, "::/0")
    error_message = "Must not be the whole internet: give the addresses of your Prometheus servers."
  }
}
