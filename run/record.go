package run

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
)

// Record is the content of run.json, for all methods (run/FORMAT.md#runjson-version-2). Fields that do not apply,
// or are not known yet, are omitted.
type Record struct {
	Version int             `json:"version"`
	Job     job.ID          `json:"job"`
	State   job.State       `json:"state"`
	Error   string          `json:"error,omitempty"` // why the run has failed
	Task    tasks.Task      `json:"task_type"`
	Method  string          `json:"method"`
	Recipe  json.RawMessage `json:"recipe"` // the recipe keys that the user has set
	// Sources has each setting, and where its value came from.
	Sources []recipe.Setting `json:"settings,omitempty"`
	// TrackingID identifies the run in experiment trackers. A resumed run keeps it.
	TrackingID string `json:"tracking_id,omitempty"`

	// All hashes are SHA-256, in hex.
	Identity        string `json:"identity"`
	BaseSHA256      string `json:"base_sha256"`
	DataSHA256      string `json:"data_sha256"`                // the tokenized data
	ExamplesSHA256  string `json:"examples_sha256,omitempty"`  // the examples as text, and which of them are held out
	AdapterSHA256   string `json:"adapter_sha256,omitempty"`   // the exported weights
	Digest          string `json:"digest,omitempty"`           // the final training state
	NotReproducible bool   `json:"not_reproducible,omitempty"` // whether the run mixed backends that compute different bits

	Examples   *Examples `json:"examples,omitempty"`
	Trainable  int       `json:"trainable_parameters"`
	Parameters int       `json:"parameters"` // all parameters, including the frozen ones

	Steps        uint64   `json:"steps"`                   // number of finished and saved steps
	EarlyStopped bool     `json:"early_stopped,omitempty"` // the validation loss stopped improving
	BestStep     uint64   `json:"best_step,omitempty"`     // the exported step, if the validation set chose it
	Choice       *Choice  `json:"choice,omitempty"`        // the scored checkpoints, if a metric other than the loss chose BestStep
	Loss         *float64 `json:"loss,omitempty"`          // training loss per token or example, in the last step
	Threshold    float64  `json:"threshold,omitempty"`     // decision threshold that the export stores
	// ValidationLoss is normally the loss in Scores. It is the loss that the nodes measured during training if there are
	// no Scores, and also for embedding models and rerankers.
	ValidationLoss *float64 `json:"validation_loss,omitempty"`
	// InitialValidationLoss is the loss that the nodes measured before the first step.
	InitialValidationLoss *float64 `json:"initial_validation_loss,omitempty"`

	Scores         *metrics.Scores `json:"scores,omitempty"`          // the trained model's scores on the validation set
	BaseScores     *metrics.Scores `json:"base_scores,omitempty"`     // the base model's scores, if it can do the task
	NotEvaluated   string          `json:"not_evaluated,omitempty"`   // why this machine has not run the model on the validation set
	Forgetting     []Forgetting    `json:"forgetting,omitempty"`      // one for each watched file
	Samples        []Sample        `json:"samples,omitempty"`         // a language model's answers
	Mistakes       []Sample        `json:"mistakes,omitempty"`        // the worst predictions of a classifier or a regression
	Advice         *Advice         `json:"advice,omitempty"`          // what to try if the model has not learned
	BaselineAdvice *Advice         `json:"baseline_advice,omitempty"` // how to get a baseline that scores better
	Warnings       []string        `json:"warnings,omitempty"`

	// CrossValidation is the recipe's cross-validated score. It is nil unless the run was part of a cross-validation.
	CrossValidation *metrics.Headline `json:"cross_validation,omitempty"`

	Ended           time.Time `json:"ended,omitzero"`
	Seconds         float64   `json:"seconds"` // time from the start to the export
	FirstStep       float64   `json:"first_step_seconds,omitempty"`
	TokensPerSecond float64   `json:"tokens_per_second,omitempty"` // examples per second if each example has one label
	BytesPerStep    float64   `json:"bytes_per_step,omitempty"`    // mean traffic that one node sends
	PeakBytes       int64     `json:"peak_bytes,omitempty"`        // highest peak memory of a node
	Rosters         []string  `json:"rosters,omitempty"`           // why each roster of nodes was formed
	Placement       string    `json:"placement,omitempty"`         // where a node has kept the optimizer state, and why

	Lineage Lineage `json:"lineage,omitzero"`
	Origin  Origin  `json:"origin,omitzero"`
	Files   Files   `json:"files"`
}

// Origin records the program, the backend and the inputs of a run. It helps to explain why two runs differ.
type Origin struct {
	Programs    []string          `json:"programs,omitempty"`    // versions of the program that began and resumed the run
	Backend     string            `json:"backend,omitempty"`     // the backend of a local run, such as cpu/amd64
	Fingerprint string            `json:"fingerprint,omitempty"` // hash of the test batch's output on the job's first nodes
	XLAFlags    string            `json:"xla_flags,omitempty"`   // the value of $CARILLON_XLA_FLAGS
	DataFiles   map[string]string `json:"data_files,omitempty"`  // the SHA-256 of each file's examples, by its path
	Spec        json.RawMessage   `json:"spec,omitempty"`        // job.Spec: all settings, also the derived ones

	// DeviceSettings are the precision, the attention and the gradient checkpointing on a GPU or TPU, and nil on a CPU.
	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`
}

// Lineage holds the forks that have led to a run, and what a further fork must know of its data.
type Lineage struct {
	Forks []Fork `json:"forks,omitempty"` // the earliest first; the last that is no upgrade has started this run

	TrainSHA256      string `json:"train_sha256"`      // the training examples as text
	ValidationSHA256 string `json:"validation_sha256"` // the validation examples as text
	EpochRows        int    `json:"epoch_rows"`        // the rows that an epoch draws
	ValidationTokens int    `json:"validation_tokens"`
}

// Fork says what has changed where a run was forked, or where another version of Carillon has continued it.
type Fork struct {
	Parent    string          `json:"parent"` // its directory
	Step      uint64          `json:"step"`
	Changes   []recipe.Change `json:"changes,omitempty"`
	OtherData bool            `json:"other_data,omitempty"` // whether the training data has changed

	// Only an upgrade has these versions (job.Upgrade). Its Parent is the run itself.
	FromProgram string `json:"from_program,omitempty"`
	FromFormat  int    `json:"from_format,omitempty"`
	ToProgram   string `json:"to_program,omitempty"`
}

// IsUpgrade reports whether the same run has continued under another version.
func (f Fork) IsUpgrade() bool { return f.ToProgram != "" }

// Describe lists what the fork has changed.
func (f Fork) Describe() string {
	var parts []string
	if f.OtherData {
		parts = append(parts, "other training data")
	}

	for _, c := range f.Changes {
		switch {
		case c.Key == "length_buckets" || c.Key == "packed_lengths": // They follow from the data and the batch.
		case strings.HasSuffix(c.Key, "datasets"): // Their JSON is too long to read.
			parts = append(parts, "other "+c.Key)
		case c.From == "null":
			parts = append(parts, c.Key+" "+c.To)
		default:
			parts = append(parts, fmt.Sprintf("%s from %s to %s", c.Key, c.From, c.To))
		}
	}

	if parts == nil && f.Changes != nil {
		return "other padding"
	}
	return cmp.Or(strings.Join(parts, ", "), "no change")
}

// Examples counts the data of a run.
type Examples struct {
	Train      int `json:"train"`
	Validation int `json:"validation"`
	Dropped    int `json:"dropped"`   // examples that were dropped for any reason
	Truncated  int `json:"truncated"` // truncated examples among Train and Validation
}

// Choice lists the checkpoints from which metric_for_best_model has selected the result.
type Choice struct {
	Metric string        `json:"metric"`
	States []ScoredState `json:"states"` // at least one checkpoint, sorted by step
}

// ScoredState is an evaluated checkpoint.
type ScoredState struct {
	Step       uint64         `json:"step"`
	Checkpoint string         `json:"checkpoint"`
	Values     metrics.Values `json:"metrics"` // the metric and the loss
}

// Best returns the checkpoint with the best score. The earliest one wins a tie.
func (c *Choice) Best() ScoredState {
	metric := metrics.Named(c.Metric)
	return slices.MaxFunc(c.States, func(a, b ScoredState) int { return metric.Compare(a.Values, b.Values) })
}

// Sample is a validation example, with the model's output.
type Sample struct {
	From     string `json:"from"` // file and line
	Input    string `json:"input"`
	Expected string `json:"expected"`
	Output   string `json:"output"`
	Base     string `json:"base_output,omitempty"`
}

// SampledGroup holds the answers that a model has sampled for a prompt, with their rewards.
type SampledGroup struct {
	From    string    `json:"from"` // file and line
	Input   string    `json:"input"`
	Answers []string  `json:"answers"`
	Rewards []float32 `json:"rewards"`
}

// Advice says what is wrong with a result, and what to try.
type Advice struct {
	Text string   `json:"text"`
	Set  []string `json:"set"` // changes of the recipe: key=value
	// Command holds the arguments of a `carillon` command to run, such as ["serve", MODEL]. It is nil if the advice is
	// to train again with Set, or if no setting would help.
	Command []string `json:"command,omitempty"`
}

// AllAdvice returns all advice that the record has: on training again, and on getting a better baseline.
func (r Record) AllAdvice() []*Advice {
	return slices.DeleteFunc([]*Advice{r.Advice, r.BaselineAdvice}, func(a *Advice) bool { return a == nil })
}

// Files names a run's files, relative to its directory.
type Files struct {
	Recipe  string `json:"recipe"`           // the recipe with all settings
	Export  string `json:"export,omitempty"` // the adapter or the model
	Metrics string `json:"metrics,omitempty"`
	Report  string `json:"report,omitempty"`

	Predictions string `json:"predictions,omitempty"` // the predictions for the validation set
}
