// Package terraform tests the modules in deploy/terraform, which create clusters on AWS and Google Cloud. The
// tests need no cloud. They compare the modules with the providers' schemas, with rules for security and cost,
// and with the ports and flags of the program.
package terraform
