// Package mutants shows that the tests of the rules in cluster/PROTOCOL.md can fail. It switches off one
// rule at a time, in a copy of its file that only the compiler sees (go test -overlay), and runs the
// tests that must notice it. It has only tests; make e2e SUITE=mutants runs them.
package mutants
