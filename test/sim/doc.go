// Package sim simulates the whole life of a cluster, in the manner of FoundationDB's and
// TigerBeetle's simulators. It has only tests.
//
// # How
//
// The ledger's state machine, the leader, the machines' supervisors, and the nodes with their
// trainers and savers are the real ones. Raft, the network, the store and the model are in memory,
// and time is virtual (testing/synctest), so that an hour takes about a second.
//
// A seed chooses a life: jobs, what users do with them, and faults (events_test.go). At some
// point the faults stop. The seed does not fix the order of goroutines, so a life may fail only
// sometimes. Scenarios (scenarios_test.go) are lives with a fixed script.
//
// # Failure
//
// A judge (judge_test.go) sees every heartbeat, ledger entry and move of HEAD, and compares them
// with an undisturbed run. A failed life prints the log of all its processes.
//
//	go test ./test/sim -run Lives -lives 5000
//	go test ./test/sim -run Lives -seed 42 -count 10
package sim
