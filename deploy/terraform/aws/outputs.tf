output "store" {
  description = "Address of the store."
  value       = local.store
}

output "coordinators" {
  description = "The coordinators' addresses."
  value       = join(",", local.coordinators)
}

output "node_zone" {
  description = "Zone of the nodes."
  value       = local.node_zone
}

output "connect" {
  description = "Shell commands that open a tunnel to each coordinator, and set CARILLON_COORDINATORS."
  value = join("\n", concat(
    [for i, port in local.tunnel_ports : "aws ssm start-session --region ${var.region} --target ${aws_instance.coordinator[i].id} --document-name AWS-StartPortForwardingSession --parameters portNumber=${local.hub_port},localPortNumber=${port} </dev/null &"],
    ["export CARILLON_COORDINATORS=${join(",", formatlist("127.0.0.1:%d", local.tunnel_ports))}"],
  ))
}
