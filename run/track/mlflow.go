package track

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"carillon/internal/mlflow"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/run"
)

// idTag is the MLflow tag that holds Carillon's own id for a run, its TrackingID. MLflow's id is known only from the
// response to the request that creates the run, and that response can be lost. Looking runs up by this tag keeps a
// retry from creating a duplicate.
const idTag = "carillon.tracking_id"

// mlflowRun is a run on an MLflow server.
type mlflowRun struct {
	env    run.Env
	config *mlflow.Config

	id       mlflow.Pair
	runName  string
	began    time.Time
	settings []recipe.Setting
	tags     mlflow.Pairs

	runID string // MLflow's own id for the run, set by open
}

func newMLflow(env run.Env, r *run.Run, config *mlflow.Config) *mlflowRun {
	id := mlflow.Pair{Key: idTag, Value: r.TrackingID}

	tags := mlflow.Pairs{
		id,
		{Key: "mlflow.source.name", Value: "carillon"},
		{Key: "carillon.job", Value: string(r.Job)},
		{Key: "carillon.identity", Value: r.Identity},
		{Key: "carillon.output_dir", Value: r.Dir},
	}
	for key, value := range config.Tags {
		tags = append(tags, mlflow.Pair{Key: key, Value: value})
	}

	return &mlflowRun{
		env:      env,
		config:   config,
		id:       id,
		runName:  runName(r.Dir),
		began:    time.Now(),
		settings: hyperparameters(r.Record),
		tags:     tags,
	}
}

// runName returns the name under which MLflow shows a run: its directory, without the working directory as a prefix.
// The job's name would not do, because all trials of a sweep have the same one.
func runName(dir string) string {
	workingDir, err := os.Getwd()
	if err != nil {
		return dir
	}
	return strings.TrimPrefix(dir, workingDir+string(filepath.Separator))
}

func (*mlflowRun) name() string { return "MLflow" }

func (m *mlflowRun) open(ctx context.Context) (lastSteps, error) {
	client := m.config.Client

	found, err := m.find(ctx)
	if err != nil {
		return nil, err
	}

	if found.Info.ID != m.runID {
		m.runID = found.Info.ID
		m.env.Note("MLflow shows this run at " + client.PageOf(found.Info))
	}

	params, changed := m.compareParams(found.Data.Params)
	if err := client.SetTags(ctx, m.runID, append(changed, m.tags...)); err != nil {
		return nil, err
	}
	if err := client.LogParams(ctx, m.runID, params); err != nil {
		return nil, err
	}
	if err := client.SetStatus(ctx, m.runID, mlflow.Running); err != nil {
		return nil, err
	}

	steps := lastSteps{}
	for _, metric := range found.Data.Metrics {
		steps[metric.Key] = uint64(metric.Step)
	}
	return steps, nil
}

// find returns the MLflow run to report to, and creates it if necessary. The configuration may name an MLflow run to
// which a different Carillon run already reports, such as the first trial of a sweep. find then uses a child run of it.
func (m *mlflowRun) find(ctx context.Context) (mlflow.Run, error) {
	config := m.config

	switch {
	case config.RunID != "":
		named, err := config.Client.GetRun(ctx, config.RunID)
		if err != nil {
			return mlflow.Run{}, err
		}

		if owner, isTaken := named.Data.Tags.Get(idTag); !isTaken || owner == m.id.Value {
			return named, nil
		}
		return m.findOrCreate(ctx, named.Info.ExperimentID, mlflow.Pair{Key: "mlflow.parentRunId", Value: config.RunID})

	case config.ExperimentName != "":
		experimentID, err := config.Client.EnsureExperiment(ctx, config.ExperimentName)
		if err != nil {
			return mlflow.Run{}, err
		}
		return m.findOrCreate(ctx, experimentID)

	default:
		return m.findOrCreate(ctx, cmp.Or(config.ExperimentID, mlflow.DefaultExperiment))
	}
}

func (m *mlflowRun) findOrCreate(ctx context.Context, experimentID string, tags ...mlflow.Pair) (mlflow.Run, error) {
	found, err := m.config.Client.FindRun(ctx, experimentID, m.id)
	if errors.Is(err, mlflow.ErrNoRun) {
		return m.config.Client.CreateRun(ctx, experimentID, m.runName, m.began, append(tags, m.id))
	}
	return found, err
}

// compareParams compares the settings with the parameters that MLflow already has. It returns the missing settings as
// params. MLflow's parameters are immutable, so it returns the changed settings as tags. A resumed run can change
// max_steps, for example.
func (m *mlflowRun) compareParams(logged mlflow.Pairs) (params, tags mlflow.Pairs) {
	for _, setting := range m.settings {
		value := shorten(setting.Text())

		earlier, isLogged := logged.Get(setting.Key)
		switch {
		case !isLogged:
			params = append(params, mlflow.Pair{Key: setting.Key, Value: value})
		case earlier != value:
			tags = append(tags, mlflow.Pair{Key: "carillon.resumed." + setting.Key, Value: value})
		}
	}
	return params, tags
}

// shorten cuts a value that MLflow would refuse, such as a long chat template.
func shorten(value string) string {
	const ellipsis = "..."

	if len(value) <= mlflow.MaxValueBytes {
		return value
	}
	return strings.ToValidUTF8(value[:mlflow.MaxValueBytes-len(ellipsis)], "") + ellipsis
}

func (m *mlflowRun) write(ctx context.Context, points []point) error {
	var metrics []mlflow.Metric
	for _, p := range points {
		metrics = append(metrics, mlflow.Metric{Key: p.name, Value: p.value, Timestamp: p.time.UnixMilli(), Step: int64(p.step)})
	}
	return m.config.Client.LogMetrics(ctx, m.runID, metrics)
}

func (m *mlflowRun) end(ctx context.Context, record run.Record) error {
	if record.AdapterSHA256 != "" {
		tags := mlflow.Pairs{{Key: "carillon.adapter_sha256", Value: record.AdapterSHA256}}
		if err := m.config.Client.SetTags(ctx, m.runID, tags); err != nil {
			return err
		}
	}
	return m.config.Client.SetStatus(ctx, m.runID, statusOf(record.State))
}

func statusOf(state job.State) mlflow.Status {
	switch state {
	case job.Finished, job.Paused:
		return mlflow.Finished
	case job.Stopped, job.Cancelled:
		return mlflow.Killed
	case job.Failed:
		return mlflow.Failed
	default:
		return mlflow.Running // This process has stopped reporting, but the job continues in a cluster.
	}
}
