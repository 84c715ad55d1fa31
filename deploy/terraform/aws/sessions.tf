# Session Manager gives users a tunnel to a coordinator, and a shell on any machine, without an open port.
# Its actions have no resources. AWS's managed policy would also let a machine read all SSM parameters.
data "aws_iam_policy_document" "sessions" {
  statement {
    actions = [
      "ssm:UpdateInstanceInformation",
      "ssmmessages:CreateControlChannel",
      "ssmmessages:CreateDataChannel",
      "ssmmessages:OpenControlChannel",
      "ssmmessages:OpenDataChannel",
    ]
    resources = ["*"]
  }
}

resource "aws_iam_role_policy" "coordinator_sessions" {
  count  = 3
  name   = "sessions"
  role   = aws_iam_role.coordinator[count.index].id
  policy = data.aws_iam_policy_document.sessions.json
}

resource "aws_iam_role_policy" "node_sessions" {
  name   = "sessions"
  role   = aws_iam_role.node.id
  policy = data.aws_iam_policy_document.sessions.json
}
