data "google_compute_zones" "all" {
  region = var.region
  status = "UP"
}

locals {
  zones        = [for i in range(3) : data.google_compute_zones.all.names[i % length(data.google_compute_zones.all.names)]]
  coordinators = google_compute_address.coordinator[*].address
  hub_port     = 7400
  raft_port    = 7401
  node_port    = 7402
  node_devices = 16
  metrics_port = 9464
  tunnel_ports = [17401, 17402, 17403] # on the user's machine, one for each coordinator
}

# Each machine has an external address, and the network has no Cloud NAT, which would charge for every GB of every
# checkpoint. Only what a rule below allows comes in.
resource "google_compute_network" "main" {
  name                    = var.name
  auto_create_subnetworks = false
}

resource "google_compute_subnetwork" "main" {
  name                     = var.name
  network                  = google_compute_network.main.id
  ip_cidr_range            = var.cidr
  private_ip_google_access = true
}

# The addresses are fixed, because every machine must know them before it starts.
resource "google_compute_address" "coordinator" {
  count        = 3
  name         = "${var.name}-c${count.index + 1}"
  address_type = "INTERNAL"
  subnetwork   = google_compute_subnetwork.main.id
}

resource "google_compute_firewall" "hub" {
  name        = "${var.name}-hub"
  network     = google_compute_network.main.id
  source_tags = ["${var.name}-node", "${var.name}-coordinator"]
  target_tags = ["${var.name}-coordinator"]
  allow {
    protocol = "tcp"
    ports    = [tostring(local.hub_port)]
  }
}

resource "google_compute_firewall" "hub_from_users" {
  count         = length(var.user_cidrs) > 0 ? 1 : 0
  name          = "${var.name}-users"
  network       = google_compute_network.main.id
  source_ranges = var.user_cidrs
  target_tags   = ["${var.name}-coordinator"]
  allow {
    protocol = "tcp"
    ports    = [tostring(local.hub_port)]
  }
}

# Identity-Aware Proxy forwards the connections of users whom IAM allows it.
resource "google_compute_firewall" "tunnels" {
  name          = "${var.name}-tunnels"
  network       = google_compute_network.main.id
  source_ranges = ["35.235.240.0/20"]
  target_tags   = ["${var.name}-coordinator"]
  allow {
    protocol = "tcp"
    ports    = [tostring(local.hub_port)]
  }
  allow {
    protocol = "tcp"
    ports    = [tostring(local.metrics_port)]
  }
}

resource "google_compute_firewall" "metrics" {
  count         = length(var.prometheus_cidrs) > 0 ? 1 : 0
  name          = "${var.name}-metrics"
  network       = google_compute_network.main.id
  source_ranges = var.prometheus_cidrs
  target_tags   = ["${var.name}-coordinator"]
  allow {
    protocol = "tcp"
    ports    = [tostring(local.metrics_port)]
  }
}

resource "google_compute_firewall" "raft" {
  name        = "${var.name}-raft"
  network     = google_compute_network.main.id
  source_tags = ["${var.name}-coordinator"]
  target_tags = ["${var.name}-coordinator"]
  allow {
    protocol = "tcp"
    ports    = [tostring(local.raft_port)]
  }
}

resource "google_compute_firewall" "nodes" {
  name        = "${var.name}-nodes"
  network     = google_compute_network.main.id
  source_tags = ["${var.name}-node"]
  target_tags = ["${var.name}-node"]
  allow {
    protocol = "tcp"
    ports    = ["${local.node_port}-${local.node_port + local.node_devices - 1}"]
  }
}
