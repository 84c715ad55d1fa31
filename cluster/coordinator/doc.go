// Package coordinator is the process that manages jobs. A cluster runs one, three or five of
// them. What they decide about jobs is in package leader; this package connects that with raft
// (package ledger), with the network (package wire) and with certificates.
//
// A coordinator finds the others (cluster.go), votes, and accepts the connections of nodes and
// users. It passes heartbeats and requests (users.go) to its leader.Leader, which acts once raft
// has elected this coordinator. It issues the machines' certificates (certify.go).
//
// Raft replaces a leader that is silent. A leader that cannot serve, because its disk hangs or no
// node reaches it, steps down if the reports of the others show that one of them would serve better
// (handover.go). A coordinator that lost its directory joins as a new voter, and replaces the old voter of
// the same name.
package coordinator
