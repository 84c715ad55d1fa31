# The bucket has no versioning: it would keep, and charge for, every checkpoint that a job has pruned.
resource "aws_s3_bucket" "store" {
  bucket = var.bucket
}

resource "aws_s3_bucket_server_side_encryption_configuration" "store" {
  bucket = aws_s3_bucket.store.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "aws:kms"
    }
    bucket_key_enabled = true
  }
}

resource "aws_s3_bucket_public_access_block" "store" {
  bucket                  = aws_s3_bucket.store.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_lifecycle_configuration" "store" {
  bucket = aws_s3_bucket.store.id
  rule {
    id     = "unfinished-uploads"
    status = "Enabled"
    filter {}
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
}

locals {
  store  = "s3://${aws_s3_bucket.store.id}/jobs?region=${var.region}"
  binary = trimprefix(var.binary_url, "s3://")
}

data "aws_iam_policy_document" "machines" {
  statement {
    actions = ["sts:AssumeRole"]
    principals {
      type        = "Service"
      identifiers = ["ec2.amazonaws.com"]
    }
  }
}

# Do not limit ListBucket to a prefix: S3 would answer "forbidden" for a missing object.
data "aws_iam_policy_document" "store" {
  statement {
    actions   = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
    resources = ["${aws_s3_bucket.store.arn}/jobs/*"]
  }
  statement {
    actions   = ["s3:ListBucket", "s3:GetBucketLocation"]
    resources = [aws_s3_bucket.store.arn]
  }
  statement {
    actions   = ["s3:GetObject"]
    resources = ["arn:aws:s3:::${local.binary}"]
  }
}

# Nodes read everything, and write only chunks, as jobs/JOB/0-0000000100/SHA256, and reports of
# damaged objects. They cannot delete anything, nor write HEAD or a manifest.
data "aws_iam_policy_document" "node_store" {
  statement {
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.store.arn}/jobs/*", "arn:aws:s3:::${local.binary}"]
  }
  statement {
    actions   = ["s3:PutObject"]
    resources = ["${aws_s3_bucket.store.arn}/jobs/*/*-??????????/*", "${aws_s3_bucket.store.arn}/jobs/_damaged/*"]
  }
  statement {
    effect    = "Deny"
    actions   = ["s3:PutObject"]
    resources = ["${aws_s3_bucket.store.arn}/jobs/*/manifest-*"]
  }
  statement {
    actions   = ["s3:ListBucket", "s3:GetBucketLocation"]
    resources = [aws_s3_bucket.store.arn]
  }
}

data "aws_secretsmanager_secret" "coordinator" {
  count = 3
  name  = var.coordinator_secrets[count.index]
}

data "aws_secretsmanager_secret" "token" {
  name = var.token_secret
}

data "aws_iam_policy_document" "coordinator_secret" {
  count = 3
  statement {
    actions   = ["secretsmanager:GetSecretValue"]
    resources = [data.aws_secretsmanager_secret.coordinator[count.index].arn]
  }
}

data "aws_iam_policy_document" "token" {
  statement {
    actions   = ["secretsmanager:GetSecretValue"]
    resources = [data.aws_secretsmanager_secret.token.arn]
  }
}

# Each coordinator can read only its own key.
resource "aws_iam_role" "coordinator" {
  count              = 3
  name               = "${var.name}-c${count.index + 1}"
  assume_role_policy = data.aws_iam_policy_document.machines.json
}

resource "aws_iam_role_policy" "coordinator_store" {
  count  = 3
  name   = "store"
  role   = aws_iam_role.coordinator[count.index].id
  policy = data.aws_iam_policy_document.store.json
}

resource "aws_iam_role_policy" "coordinator_secret" {
  count  = 3
  name   = "secret"
  role   = aws_iam_role.coordinator[count.index].id
  policy = data.aws_iam_policy_document.coordinator_secret[count.index].json
}

resource "aws_iam_instance_profile" "coordinator" {
  count = 3
  name  = "${var.name}-c${count.index + 1}"
  role  = aws_iam_role.coordinator[count.index].name
}

resource "aws_iam_role" "node" {
  name               = "${var.name}-node"
  assume_role_policy = data.aws_iam_policy_document.machines.json
}

resource "aws_iam_role_policy" "node_store" {
  name   = "store"
  role   = aws_iam_role.node.id
  policy = data.aws_iam_policy_document.node_store.json
}

resource "aws_iam_role_policy" "node_token" {
  name   = "token"
  role   = aws_iam_role.node.id
  policy = data.aws_iam_policy_document.token.json
}

resource "aws_iam_instance_profile" "node" {
  name = "${var.name}-node"
  role = aws_iam_role.node.name
}
