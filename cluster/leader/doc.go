// Package leader runs a cluster's jobs: it receives the nodes' heartbeats, chooses rosters, and commits checkpoints.
// It reaches Raft and NATS only through interfaces, so that test/sim can run it in memory.
//
// Its decisions are pure functions, which decide.go lists. They rely on other packages: roster decides which nodes
// train next, schedule shares the machines among the jobs, ledger validates the decisions, and checkpoint defines the
// order of writes.
//
// Each coordinator runs a Leader, which only listens until raft elects that coordinator. All
// nodes send heartbeats to the elected one, which answers each from memory. At every event, and
// every 50 ms, it looks at what it knows and decides: a new roster, a complete checkpoint, the
// end of the job. Each decision is an entry proposed to the ledger, and counts once raft has
// applied it. Every coordinator that applies a roster publishes it. The work at the object store
// (storeWorker) and at the metrics file (metricsWorker) may hang, so each has its own goroutine.
//
// `carillon train`, `carillon launch` and a permanent cluster all use this package. With Config.Permanent, jobs wait
// for broken machines to be repaired instead of failing, and scripted failures (drills) are refused. With Config.MaxWait, they
// wait for a limited time.
//
// # Failure
//
// Heartbeats are kept in memory only. Each is a full report, so a new leader knows all nodes
// after one round of them; until then it assumes that the roster's members are alive. While there is
// no leader, the nodes continue training, but no node joins and no checkpoint is committed. The next leader
// finishes the work of the last one: a complete checkpoint that HEAD does not name yet is in the
// ledger, and the heartbeats repeat everything else. A deposed leader that does not
// know it yet cannot do harm: HEAD only moves forward, and the metrics file is locked.
package leader
