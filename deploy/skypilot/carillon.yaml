# Trains one job on spot machines. README.md says what it needs.
#   sky jobs launch deploy/skypilot/carillon.yaml --env RECIPE=recipe.yaml --env BUCKET=my-bucket --infra aws/us-east-1
name: carillon

num_nodes: 4

resources:
  infra: aws/us-east-1 # the bucket's region: every GB of checkpoints from elsewhere is charged for
  accelerators: A10G:1
  use_spot: true
  job_recovery:
    recover_on_exit_codes: [3] # saved, but not finished

workdir: .

envs:
  RECIPE: null
  BUCKET: null

file_mounts:
  ~/carillon: ./carillon # workdir would omit it, if .gitignore lists it
  /bucket:
    source: s3://${BUCKET}
    mode: MOUNT

setup: |
  set -e
  chmod +x ~/carillon
  ~/carillon --version

# The task ends when this script has ended on all machines, or failed on one.
run: |
  set -e
  done=/tmp/carillon.done.$SKYPILOT_TASK_ID
  if [ "$SKYPILOT_NODE_RANK" != 0 ]; then
    until [ -e "$done" ]; do sleep 5; done # the first machine starts Carillon here, over ssh
    exit 0
  fi
  ssh="ssh -i $HOME/.ssh/sky-cluster-key -o StrictHostKeyChecking=accept-new"
  echo "$SKYPILOT_NODE_IPS" > ~/carillon-hosts
  ~/carillon launch "$RECIPE" --hosts ~/carillon-hosts --ssh "$ssh" --store "s3://$BUCKET/store" --out ~/carillon-run --resume
  # The machine is deleted after this script. A mounted bucket cannot be the output directory: it has no locks.
  mkdir -p "/bucket/results/$SKYPILOT_TASK_ID"
  cp -rL ~/carillon-run/. "/bucket/results/$SKYPILOT_TASK_ID"
  echo "the result is in s3://$BUCKET/results/$SKYPILOT_TASK_ID"
  for host in $SKYPILOT_NODE_IPS; do $ssh "$host" touch "$done"; done
