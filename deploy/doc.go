// Package deploy holds files that start Carillon on other machines: a Slurm script, a container image, Kubernetes
// manifests and Terraform modules. Its tests check them without a cloud. The tests of the Terraform modules are
// in test/integration/terraform.
package deploy
