# With autoscale, the group has as many nodes as the jobs could use, up to node_count. NEVER RUN: see README.md.
locals {
  # A policy has at most 20 steps, so a group of more than 19 nodes is rounded up to the next size.
  node_sizes = concat(range(0, var.node_count, max(1, ceil(var.node_count / 19))), [var.node_count])
}

resource "aws_autoscaling_policy" "wanted" {
  count                   = var.autoscale ? 1 : 0
  name                    = "wanted-machines"
  autoscaling_group_name  = aws_autoscaling_group.nodes.name
  policy_type             = "StepScaling"
  adjustment_type         = "ExactCapacity"
  metric_aggregation_type = "Maximum"
  dynamic "step_adjustment" {
    for_each = local.node_sizes
    content {
      scaling_adjustment          = step_adjustment.value
      metric_interval_lower_bound = try(local.node_sizes[step_adjustment.key - 1] + 0.5, 0)
      metric_interval_upper_bound = step_adjustment.value == var.node_count ? null : step_adjustment.value + 0.5
    }
  }
}

# The alarm is on while a leader publishes, and then runs the policy every minute. Without a leader, the group keeps its size.
resource "aws_cloudwatch_metric_alarm" "wanted" {
  count               = var.autoscale ? 1 : 0
  alarm_name          = "${var.name}-wanted-machines"
  alarm_description   = "Drives the scaling policy. The state ALARM is normal."
  namespace           = "Carillon/${var.name}"
  metric_name         = "WantedMachines"
  statistic           = "Maximum"
  period              = 300
  evaluation_periods  = 1
  comparison_operator = "GreaterThanOrEqualToThreshold"
  threshold           = 0
  treat_missing_data  = "notBreaching"
  alarm_actions       = [aws_autoscaling_policy.wanted[0].arn]
}

# A machine that the group removes sees that in its metadata. It then drains, and turns itself off.
resource "aws_autoscaling_lifecycle_hook" "drain" {
  name                   = "drain"
  autoscaling_group_name = aws_autoscaling_group.nodes.name
  lifecycle_transition   = "autoscaling:EC2_INSTANCE_TERMINATING"
  heartbeat_timeout      = 1800
  default_result         = "CONTINUE"
}

data "aws_iam_policy_document" "metric" {
  statement {
    actions   = ["cloudwatch:PutMetricData"]
    resources = ["*"]
    condition {
      test     = "StringEquals"
      variable = "cloudwatch:namespace"
      values   = ["Carillon/${var.name}"]
    }
  }
}

resource "aws_iam_role_policy" "coordinator_metric" {
  count  = 3
  name   = "metric"
  role   = aws_iam_role.coordinator[count.index].id
  policy = data.aws_iam_policy_document.metric.json
}
