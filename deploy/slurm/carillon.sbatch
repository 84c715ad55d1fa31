#!/bin/bash
# Trains a recipe on the machines of an allocation:
#   sbatch --nodes=8 --gpus-per-node=4 deploy/slurm/carillon.sbatch recipe.yaml [flags of carillon launch]
# All machines must see the store. Unless the recipe or --store names one, it is the directory carillon-store in the current directory.
# Each machine gets the cores and the memory below. A dry run of the recipe prints what it needs; pass --cpus-per-task and --mem to sbatch.
#SBATCH --job-name=carillon
#SBATCH --nodes=4
#SBATCH --ntasks-per-node=1
#SBATCH --cpus-per-task=8
#SBATCH --mem=32G
#SBATCH --time=04:00:00
#SBATCH --signal=B:TERM@120
#SBATCH --requeue
#SBATCH --no-kill
#SBATCH --open-mode=append

set -u
recipe=${1:?usage: sbatch carillon.sbatch RECIPE [flags]}
shift
export SRUN_CPUS_PER_TASK=${SLURM_CPUS_PER_TASK:-1} # since Slurm 22.05, srun may not inherit it
set -- --port $((20000 + ${SLURM_JOB_ID:-0} % 600 * 20)) "$@" # other jobs may share the machines

# Slurm sends SIGTERM two minutes before the time limit. The job is then saved, and continues when Slurm runs this script again.
carillon launch "$recipe" --json "$@" &
pid=$!
trap 'kill -TERM "$pid" 2>/dev/null' TERM
wait "$pid"; status=$?
while kill -0 "$pid" 2>/dev/null; do wait "$pid"; status=$?; done # the signal also ends wait
# Status 3 is saved, but not finished. After scancel the job is no longer running, and must not come back.
if [ "$status" = 3 ] && [ "$(squeue --noheader --jobs "$SLURM_JOB_ID" --format %T)" = RUNNING ]; then
	scontrol requeue "$SLURM_JOB_ID"
fi
exit "$status"
