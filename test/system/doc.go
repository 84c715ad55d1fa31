// Package system tests the whole system: the same job gives the same bits, whatever happens to its processes.
// Only the model is small; the processes, the network, the ledger and the store are real.
//
// The test program starts itself as nodes, coordinators and launchers, as carillon does. A typical test disturbs
// a run, and compares it with an undisturbed run on one node. The adapter's SHA-256 must be the same, every step
// must be recorded once with the same digest, and every scripted failure or join (a drill) must have happened.
//
// With -bits (make e2e SUITE=determinism), the tests also train recipes/demo.yaml on the demo's base model.
package system
