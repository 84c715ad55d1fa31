variable "project" {
  description = "Project of all resources."
  type        = string
}

variable "region" {
  description = "Region of all resources. The coordinators are spread over its zones, and the nodes share one."
  type        = string
}

variable "name" {
  description = "Name of the cluster, and prefix of the names of all resources."
  type        = string
  default     = "carillon"
  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{1,20}$", var.name))
    error_message = "Want 2 to 21 lower-case letters, digits and -, starting with a letter."
  }
}

variable "cidr" {
  description = "Address range of the new subnet."
  type        = string
  default     = "10.43.0.0/20"
}

variable "store" {
  description = "Address of the store: s3://BUCKET/PREFIX?endpoint=… of a server that passes carillon store check. Google Cloud Storage does not pass."
  type        = string
  validation {
    condition     = startswith(var.store, "s3://")
    error_message = "Want s3://BUCKET/PREFIX, with ?endpoint= if it is not on AWS."
  }
}

variable "store_secret" {
  description = "Name of the secret that holds the coordinators' credentials for the store: two lines, AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…"
  type        = string
}

variable "node_store_secret" {
  description = "Name of the secret that holds the nodes' credentials for the store, which must not be able to delete objects."
  type        = string
}

variable "bucket" {
  description = "Name of the new bucket for the program."
  type        = string
}

variable "binary_sha256" {
  description = "SHA-256 of the program (gs://BUCKET/bin/carillon), in hexadecimal. Machines refuse any other program."
  type        = string
  validation {
    condition     = can(regex("^[0-9a-f]{64}$", var.binary_sha256))
    error_message = "Want 64 hexadecimal digits."
  }
}

variable "coordinator_secrets" {
  description = "Names of three secrets, for c1, c2 and c3: each holds the directory that carillon cluster ca issue made, as the base64 of a .tar.gz. Create them by hand, so that no key is in Terraform's state."
  type        = list(string)
  validation {
    condition     = length(var.coordinator_secrets) == 3
    error_message = "Want three names, one for each coordinator."
  }
}

variable "token_secret" {
  description = "Name of the secret that holds the join token, as carillon cluster ca token prints it."
  type        = string
}

variable "coordinator_type" {
  description = "Machine type of the three coordinators, which are not spot."
  type        = string
  default     = "e2-small"
}

variable "node_types" {
  description = "Machine types of the nodes, with one kind of GPU. The group takes those that have spot capacity. A job must fit the smallest."
  type        = list(string)
  default     = ["g2-standard-4", "g2-standard-8", "g2-standard-12"]
  validation {
    condition     = length(var.node_types) > 0 && length(distinct([for t in var.node_types : try(regex("^[ag][0-9]x?-[a-z]+", t), "cpu")])) == 1
    error_message = "Want GPU types of one family, such as g2-standard, or only types without a GPU: a job refuses machines that compute other bits."
  }
}

variable "node_disk_gb" {
  description = "Disk of each node, in GB. It holds the image, the GPU's plugin, the base model and the tokenized data."
  type        = number
  default     = 100
}

variable "node_count" {
  description = "Number of nodes. They are paid for also while no job runs; set 0 to pause."
  type        = number
}

variable "devices" {
  description = "Devices of each node, as for carillon node --devices."
  type        = string
  default     = "all"
}

variable "coordinator_image" {
  description = "Image of the coordinators, with cloud-init and gcloud."
  type        = string
  default     = "projects/ubuntu-os-cloud/global/images/family/ubuntu-2404-lts-amd64"
}

variable "node_image" {
  description = "Image of the nodes, with cloud-init and gcloud, and for GPUs NVIDIA's driver 580 or later."
  type        = string
  default     = "projects/ubuntu-os-accelerator-images/global/images/family/ubuntu-accelerator-2404-amd64-with-nvidia-580"
}

variable "tpu_type" {
  description = "Accelerator type of the TPU nodes, such as v5litepod-4. Empty: no TPU nodes."
  type        = string
  default     = ""
}

variable "tpu_count" {
  description = "Number of TPU nodes, if tpu_type is set."
  type        = number
  default     = 1
}

variable "tpu_zone" {
  description = "Zone of the TPU nodes; only some zones have TPUs."
  type        = string
  default     = ""
}

variable "tpu_runtime" {
  description = "Runtime version of the TPU nodes."
  type        = string
  default     = "v2-alpha-tpuv5-lite"
}

variable "user_cidrs" {
  description = "Addresses from which users reach the coordinators' port 7400. Empty: only through a tunnel."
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
