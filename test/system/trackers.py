"""Prints what MLflow's client and TensorBoard's reader see, as one line of JSON for each line of standard input.

Usage: trackers.py RUN, with MLFLOW_TRACKING_URI and MLFLOW_EXPERIMENT_NAME set. See trackers_test.go.
"""

import json
import os
import sys

from mlflow import MlflowClient
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
from tensorboard.plugins.hparams import metadata


def read_mlflow(client):
    experiment = client.get_experiment_by_name(os.environ["MLFLOW_EXPERIMENT_NAME"])
    runs = client.search_runs([experiment.experiment_id]) if experiment else []
    if not runs:
        return {}

    (run,) = runs
    histories = {name: client.get_metric_history(run.info.run_id, name) for name in run.data.metrics}
    return {
        "status": run.info.status,
        "params": run.data.params,
        "metrics": {name: sorted((m.step, m.value) for m in history) for name, history in histories.items()},
    }


def read_tensorboard(events):
    if not os.path.isdir(events.path):
        return {}

    names = events.Reload().Tags()["scalars"]
    if not names:
        return {}

    content = events.PluginTagToContent(metadata.PLUGIN_NAME)[metadata.SESSION_START_INFO_TAG]
    session = metadata.parse_session_start_info_plugin_data(content)
    return {
        "params": {key: value.string_value or str(value.number_value) for key, value in session.hparams.items()},
        "metrics": {name: [(e.step, e.value) for e in events.Scalars(name)] for name in names},
    }


client = MlflowClient()
# One reader follows the file all the time, as TensorBoard does. It neither samples steps nor hides repeated ones.
events = EventAccumulator(os.path.join(sys.argv[1], "tensorboard"), size_guidance={"scalars": 0}, purge_orphaned_data=False)

for _ in sys.stdin:
    print(json.dumps({"MLflow": read_mlflow(client), "TensorBoard": read_tensorboard(events)}), flush=True)
