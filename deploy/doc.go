// Package deploy holds files that start Carillon on other machines: a Slurm script, an
// image, Kubernetes manifests and Terraform modules. Its tests check them without a cloud.
package deploy
