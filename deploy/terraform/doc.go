// Package terraform holds modules for clusters on AWS and Google Cloud. Its tests need no
// cloud: they compare the modules with the providers' schemas (schema/), with rules for
// security and cost, and with the ports and flags of the program.
package terraform
