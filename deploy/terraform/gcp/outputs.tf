output "coordinators" {
  description = "The coordinators' addresses."
  value       = join(",", local.coordinators)
}

output "connect" {
  description = "Shell commands that open a tunnel to each coordinator, and set CARILLON_COORDINATORS."
  value = join("\n", concat(
    [for i, port in local.tunnel_ports : "gcloud compute start-iap-tunnel ${google_compute_instance.coordinator[i].name} ${local.hub_port} --project ${var.project} --zone ${local.zones[i]} --local-host-port 127.0.0.1:${port} </dev/null &"],
    ["export CARILLON_COORDINATORS=${join(",", formatlist("127.0.0.1:%d", local.tunnel_ports))}"],
  ))
}
