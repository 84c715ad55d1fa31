# Trains one job on spot machines of any cloud that SkyPilot supports: sky jobs launch deploy/skypilot/carillon.yaml --env RECIPE=recipe.yaml --env STORE=s3://bucket/team
# We have never run it. The first machine starts the others over ssh, with the key that SkyPilot puts on the machines of a task.
name: carillon

num_nodes: 4

resources:
  accelerators: A10G:1
  use_spot: true

workdir: .

envs:
  RECIPE: recipes/demo.yaml
  STORE: s3://bucket/team

setup: |
  set -e
  test -x ./carillon || { echo "put the program beside the recipe: go build ./cmd/carillon" >&2; exit 1; }

# The task ends when this script has ended on all machines, or failed on one.
run: |
  done=/tmp/carillon.done.$SKYPILOT_TASK_ID
  if [ "$SKYPILOT_NODE_RANK" != 0 ]; then
    until [ -e "$done" ]; do sleep 5; done # the first machine starts Carillon here
    exit 0
  fi
  ssh="ssh -i $HOME/.ssh/sky-cluster-key -o StrictHostKeyChecking=accept-new"
  echo "$SKYPILOT_NODE_IPS" > hosts
  ./carillon launch "$RECIPE" --hosts hosts --ssh "$ssh" --store "$STORE" --resume || exit # also with 3: stopped, not finished
  for host in $SKYPILOT_NODE_IPS; do $ssh "$host" touch "$done"; done
