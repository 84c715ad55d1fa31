// Package launch runs a whole job on this machine, with coordinators and nodes as
// child processes and a folder or a bucket as the object store. Submit gives the job
// to a running cluster instead.
//
// # How
//
// Run starts the processes at once, so that they compile while the data set is being
// tokenized, and submits the job. Then it only watches: it shows the coordinators'
// status and supervises its children. When the job has ended, Run exports the final
// checkpoint from the store, never from a node's memory.
//
// # Failure
//
// The job continues while one node and a majority of the coordinators are running. Run
// reports a node that ends early, and restarts a coordinator with the same folder and
// ports. The children end when this process does, even after SIGKILL. Config.Resume
// then continues the job from the checkpoint that HEAD names.
//
// # Who decides
//
// The coordinators. This package makes no decision about a job.
package launch

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"carillon/checkpoint/inputs"
	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
	"carillon/data"
	"carillon/job"
	"carillon/model"
	"carillon/model/export"
	"carillon/objstore"
	"carillon/objstore/open"
)

// Config says what to run, and how.
type Config struct {
	Job           job.ID
	Spec          job.Spec // with Nodes, OutputDir and Store
	Coordinators  int      // one or three
	Drills        []job.Drill
	Resume        bool
	Command       []string // this program: executable and arguments before the verb
	NodeFlags     []string // of every node: they choose the compute backend
	Kind          string   // of the compute backend
	Force         bool     // run the job even if the machine's memory is too small
	Data          *Data    // nil: Prepare is called while the nodes compile
	View          View
	EndWithCtx    bool          // Submit: when ctx ends, stop the job with a checkpoint
	ExportStopped bool          // a run that is stopped by its deadline exports its last checkpoint, too
	Notices       <-chan string `json:"-"` // messages from elsewhere to show during training, or nil
	Log           *slog.Logger
}

// LeaveError is the cause of the context's end if this machine is about to be taken away.
// As after any other cause, the job is saved first; Reason is shown.
type LeaveError struct{ Reason string }

func (l *LeaveError) Error() string { return l.Reason }

// View shows the progress of a run. Its methods are called from one goroutine.
type View interface {
	Note(text string) // a message: one line, or a table
	Progress(what string, done, total int)
	Status(s leader.Status)
}

// Result sums up a job.
type Result struct {
	Job             job.ID   `json:"job"`
	Task            string   `json:"task_type"`
	AdapterSHA256   string   `json:"adapter_sha256"` // of the exported weights
	Digest          string   `json:"digest"`         // of the final state
	Identity        string   `json:"identity"`
	Steps           uint64   `json:"steps"`
	Stopped         bool     `json:"stopped"`                    // ended on request, before it was complete; Steps are saved
	EarlyStopped    bool     `json:"early_stopped,omitempty"`    // ended because the held-out loss stopped improving
	NotReproducible bool     `json:"not_reproducible,omitempty"` // backends that compute different bits have trained it
	BestStep        uint64   `json:"best_step,omitempty"`        // of the exported state, with load_best_model_at_end
	Loss            float64  `json:"loss"`                       // per token, in the last step
	HeldOutLoss     *float64 `json:"held_out_loss,omitempty"`    // per token, in the last evaluation, or in the best
	TokensPerSecond float64  `json:"tokens_per_second"`
	BytesPerStep    float64  `json:"bytes_per_step"` // sent by one node, on average
	FirstStep       float64  `json:"first_step_seconds"`
	Seconds         float64  `json:"seconds"`
	PeakBytes       int64    `json:"peak_bytes"` // highest peak memory of a node
	Nodes           int      `json:"nodes"`
	Rosters         []string `json:"rosters"`                 // why each was formed
	MetricsError    string   `json:"metrics_error,omitempty"` // why metrics.jsonl lacks the last steps
	OutputDir       string   `json:"output_dir"`
	Export          string   `json:"export"` // folder of the adapter or model; "" after a stop
}

// Folders and files of an output directory.
const (
	StoreDir    = "store"
	LogDir      = "logs"
	AdapterDir  = "adapter"
	ModelDir    = "model"
	MetricsFile = "metrics.jsonl"
	DataFile    = "data.shard" // the tokenized data
)

// run is a running job.
type run struct {
	Config
	dir         string // absolute OutputDir
	storeAddr   string // absolute address of the store
	base        model.Facts
	resumed     bool               // from a checkpoint
	initAdapter export.InitWeights // the initial state from init_from, unless resumed
	loaded      *data.Corpus       // the data, if resolve had to load it
	store       objstore.Store
	holder      inputs.Holder // protects the job's inputs in the store
	inCluster   bool          // a cluster may have the job, and it has not ended
	began       time.Time
	*fleet
}

// Run runs a job to its end. When ctx ends during training, Run saves the last finished
// step and returns a Result with Stopped set.
func Run(ctx context.Context, cfg Config) (Result, error) {
	r, err := newRun(ctx, cfg)
	if err != nil {
		return Result{}, err
	}
	if err := r.checkMemory(ctx); err != nil {
		return Result{}, err
	}
	unlock, err := r.openOutputDir(ctx)
	if err != nil {
		return Result{}, err
	}
	defer unlock()
	defer r.releaseInputs(ctx)
	return r.run(ctx)
}

// newRun resolves and checks a configuration. It writes and starts nothing.
func newRun(ctx context.Context, cfg Config) (*run, error) {
	r := &run{Config: cfg, began: time.Now()}
	if r.Spec.Nodes == 0 {
		r.Spec.Nodes = 1
	}
	var err error
	if r.dir, err = filepath.Abs(cfg.Spec.OutputDir); err != nil {
		return nil, err
	}
	if r.storeAddr, err = open.Absolute(cmp.Or(cfg.Spec.Store, filepath.Join(r.dir, StoreDir))); err != nil {
		return nil, err
	}
	return r, r.check(ctx)
}

// check refuses what is known to be wrong before anything is written or started.
func (r *run) check(ctx context.Context) (err error) {
	if err := checkDrills(r.Spec, r.Drills); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(r.dir, StoreDir)); r.Resume && r.Spec.Store == "" && err != nil {
		return fmt.Errorf("%s: there is no run to resume here: start one without --resume, or name its output directory with --out", r.dir)
	}
	if err := r.resolve(ctx); err != nil {
		return err
	}
	if r.base, err = model.Inspect(ctx, r.Spec); err != nil {
		return err
	}
	if err := r.loadInitAdapter(); err != nil {
		return err
	}
	if _, err := openTokenizer(r.Spec, r.base); err != nil {
		return err
	}
	if spare := r.Spec.Nodes - r.Spec.Lanes; spare > 0 {
		r.View.Note(fmt.Sprintf("%d nodes for %d lanes: %d will be warm spares, which take over when another is lost", r.Spec.Nodes, r.Spec.Lanes, spare))
	}
	return nil
}

// run starts the processes and submits the job, first without its data, so that the nodes
// compile meanwhile. It watches the job to its end and exports the result.
func (r *run) run(ctx context.Context) (Result, error) {
	var err error
	if r.fleet, err = startFleet(r); err != nil {
		return Result{}, err
	}
	defer r.fleet.stop()
	control, err := wire.Dial(wire.ControlConfig{Coordinators: r.fleet.hubURLs(), Job: r.Job, Log: r.Log})
	if err != nil {
		return Result{}, err
	}
	defer control.Close()
	info := wire.JobInfo{ID: r.Job, Spec: r.Spec.Encode(), Store: r.storeAddr, Drills: r.Drills}
	if err := r.submit(ctx, control, info); err != nil {
		return Result{}, err
	}
	if err := r.prepareData(ctx, &info); err != nil {
		return Result{}, err
	}
	if err := r.startupError(ctx, control); err != nil {
		return Result{}, err
	}
	if err := r.submit(ctx, control, info); err != nil {
		return Result{}, err
	}
	w, err := r.watch(ctx, control)
	if err != nil {
		return Result{}, err
	}
	return r.result(ctx, w, info)
}

// submitTimeout is how long the coordinators may take to elect a leader.
const submitTimeout = time.Minute

func (r *run) submit(ctx context.Context, c *wire.Control, info wire.JobInfo) error {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if r.fleet != nil {
		var stop func()
		ctx, stop = r.fleet.withQuorum(ctx)
		defer stop()
	}
	if err := coordinator.Request(ctx, c, coordinator.VerbSubmit, info, nil); err != nil {
		return fmt.Errorf("submit the job: %w", cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// startupError returns the job's error if it has failed already, because a node could not
// load or compile: submitting it again would reopen it.
func (r *run) startupError(ctx context.Context, c *wire.Control) error {
	s, err := r.fetchStatus(ctx, c)
	if err != nil || s.Phase != leader.PhaseFailed {
		return nil // watch checks again
	}
	return errors.New(s.End.Error)
}

// prepareData tokenizes the data set, unless that is done, uploads it and completes info.
func (r *run) prepareData(ctx context.Context, info *wire.JobInfo) error {
	if r.Data == nil {
		d, err := writeShard(ctx, r.Spec, r.base, r.loaded, r.dir, data.Progress(r.View.Progress))
		if err != nil {
			return err
		}
		r.Data = d
		r.View.Note(d.Report.String())
	}
	if r.Spec.LoadBestModelAtEnd && r.Data.HeldOut == 0 {
		return errors.New("load_best_model_at_end: true needs held-out examples; set val_set_size or test_datasets")
	}
	identity := r.Spec.Identity(r.base.Hash, r.Data.Hash)
	info.Identity, info.DataHash = hex.EncodeToString(identity[:]), r.Data.Hash.String()
	info.BaseHash, info.Steps = hex.EncodeToString(r.base.Hash[:]), r.Spec.TotalSteps(r.Data.Train)
	if err := r.holdData(ctx, *info); err != nil {
		return err
	}
	if err := errors.Join(r.Data.put(ctx, r.store), r.putInitAdapter(ctx)); err != nil {
		return err
	}
	var err error
	info.Params, err = json.Marshal(r.trainables())
	return err
}

// result sums up a job that has ended without an error. It exports the final checkpoint, unless the
// job was stopped: an unfinished adapter must not be taken for the result.
func (r *run) result(ctx context.Context, w watcher, info wire.JobInfo) (Result, error) {
	res, end := w.result(), w.status.End
	res.Job, res.Identity, res.Task = r.Job, info.Identity, r.Spec.TaskType
	res.Steps, res.Stopped, res.NotReproducible = end.Step, end.Stopped != "", w.status.Mixed
	res.Nodes, res.OutputDir, res.PeakBytes = r.Spec.Nodes, r.dir, r.fleet.peakMemory()
	exportStopped := r.ExportStopped && errors.Is(ctx.Err(), context.DeadlineExceeded)
	if ctx.Err() != nil { // its end has stopped the job; only a later Ctrl-C ends the export
		ctx = context.WithoutCancel(ctx)
	}
	var err error
	if !res.Stopped || exportStopped && end.Step > 0 {
		err = r.export(ctx, &res)
	}
	res.Seconds = time.Since(r.began).Seconds()
	return res, err
}

// export exports the job's last checkpoint, or its best one, and describes it in res.
func (r *run) export(ctx context.Context, res *Result) error {
	res.Export = filepath.Join(r.dir, AdapterDir)
	if job.MethodNamed(r.Spec.Method).WholeModel {
		res.Export = filepath.Join(r.dir, ModelDir)
	}
	e, err := export.FromStore(ctx, r.store, export.Job{ID: r.Job, Identity: res.Identity, Step: res.Steps}, res.Export, "")
	if err != nil {
		return fmt.Errorf("export: %w", err)
	}
	res.AdapterSHA256, res.Digest = e.SHA256, e.Newest.Digest
	if eval := e.Newest.Eval; eval != nil {
		res.HeldOutLoss = new(leader.MeanLoss(eval.Counters))
	}
	if v := e.Newest.BestSoFar; v != nil {
		res.BestStep, res.HeldOutLoss, res.EarlyStopped = e.Step, new(leader.MeanLoss(v.Best.Counters)), r.Spec.StopsEarly(v.Since)
	}
	return nil
}
