// Package daemon is the process that `carillon launch` leaves on each host of a temporary cluster. It runs the host's agent and,
// on some hosts, a coordinator. It does not depend on the connection that has started it.
//
// Package ssh sends a Request to a short-lived process on the host (control.go), which starts the daemon, stops it, or reports its
// Status. The two processes meet in a private directory under $TMPDIR (dir.go).
//
// # Failure
//
// A daemon exits by itself some minutes after its job has ended, or its host has left the cluster. If it hears from no leader, it
// waits for Config.MaxWait first (expiry.go). It runs inside a shell that then removes its keys and data, even if it was killed.
// Only a host that crashes keeps them, until the next Request.
package daemon
