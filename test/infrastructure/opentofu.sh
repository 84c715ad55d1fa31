# OpenTofu validates the AWS module with the real provider. Nothing is planned or applied.
source test/infrastructure/common.sh

export TF_CLI_CONFIG_FILE=/dev/null
tofu fmt -check -diff -recursive "$REPO/deploy/terraform"
cp -r "$REPO/deploy/terraform/aws/." .

# The package files the provider under Terraform's address, and OpenTofu looks for it under its own.
address=$(tofu providers -no-color | grep -oP 'provider\[\K[^]]*/aws')
mkdir -p "plugins/$(dirname "$address")"
cp -rs "$OUT"/opentofu/plugins/*/hashicorp/aws "plugins/$address"

tofu init -no-color -backend=false -plugin-dir="$PWD/plugins" >init.log 2>&1
tofu validate -no-color >validate.log 2>&1
ok "the AWS module is valid"
