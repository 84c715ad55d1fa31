// Package cluster tests a whole cluster, started as in docs/cluster/setup.md: three coordinators,
// five nodes and an S3 server, each with its own IP address, and in its own network namespace
// if the test may create them.
package cluster
