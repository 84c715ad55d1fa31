// Package system tests the whole system: the same job gives the same bits, whatever
// happens to its processes. Only the model is small; processes, network, ledger and
// store are real.
//
// # How
//
// The test program starts itself as nodes, coordinators and launchers, as carillon does.
// Each test disturbs a run and compares it with an undisturbed run on one node: the
// adapter's SHA-256 must be the same, every step must be recorded once with the same
// digest, and every drill must have fired.
//
// With -bits (make e2e SUITE=determinism) it does the same with recipes/demo.yaml and the demo's base model.
package system
