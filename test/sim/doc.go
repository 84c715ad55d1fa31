// Package sim simulates the whole life of a cluster, in the manner of FoundationDB's and
// TigerBeetle's simulators. It has only tests.
//
// The ledger's state machine, the leader, the machines' supervisors, and the nodes with their
// trainers and savers are the real ones. Raft, the network, the store and the model are in memory,
// and time is virtual (testing/synctest), so that an hour takes about a second.
//
// A life is a random script of jobs, user actions and faults (events_test.go), chosen by a seed. After the
// last event the faults stop, and every job must end. The seed does not fix the order of goroutines, so a
// life may fail only sometimes. A scenario (scenarios_test.go) has a fixed script instead.
//
// The judge (judge_test.go) sees every heartbeat, ledger entry and move of HEAD, and compares them with an
// undisturbed run. A failed life prints the log of all its processes. To run more lives, or to repeat one:
//
//	go test ./test/sim -run Lives -lives 5000
//	go test ./test/sim -run Lives -seed 42 -count 10
package sim
