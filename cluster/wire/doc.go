// Package wire carries all messages between nodes and coordinators, over NATS.
//
// There is no message broker. Each process embeds a NATS server. To send to a node, connect
// to that node's server. The main files:
//
//   - messages.go defines what nodes and coordinators tell each other;
//   - links.go connects a node to other nodes, and mesh.go connects the members of one roster;
//   - channel.go runs one exchange at a time, and a mesh has several channels;
//   - hub.go is a coordinator's server, and control.go connects a process to all of them;
//   - auth.go decides who may connect, and what each client may send.
//
// Three kinds of connections are separate, so that none delays another:
//
//   - frames: the bulk data of a Mesh (frame.go has their format);
//   - requests: Links.Request and Handle, from node to node (handshakes, state);
//   - control: a node's Control sends heartbeats and requests to each coordinator's Hub,
//     and the Hubs send rosters back.
//
// A Mesh splits messages into frames of at most 60 KiB, each with a trailer that identifies its roster, step and
// message. NATS has no backpressure, so the Mesh does its own flow control, as TCP does: a sender waits when its
// unacknowledged bytes to a rank reach the send window. The byte counts restart with each round of a step.
//
// # Failure
//
// A frame of a different job, or of an earlier roster, step or round, is dropped. If a frame is missing,
// damaged or unexpected, a connection breaks, or time runs out, the exchange fails with an
// *allreduce.PeerError that names the suspect, and the Mesh is closed. Nothing is sent
// twice: the next roster starts with a new Mesh.
//
// Connections for frames never reconnect. A broken one is reported at once, so that a
// killed process is noticed within milliseconds. A stopped process cannot block a sender,
// because writes have deadlines, and the TCP connection is closed if a write outlives its
// context. Control connections do reconnect. A node keeps sending heartbeats even if no
// coordinator answers.
//
// # Security
//
// Certificates decide who may connect. Without them, processes listen only on loopback.
package wire
