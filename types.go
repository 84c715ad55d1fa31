package carillon

import (
	"carillon/allreduce"
	"carillon/data/chat"
	"carillon/eval"
	"carillon/internal/cluster/leader"
	"carillon/internal/data/guess"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	"carillon/launch/estimate"
	"carillon/launch/isolate"
	"carillon/launch/plan"
	"carillon/launch/steptime"
	"carillon/model/infer"
	"carillon/objstore"
	"carillon/predict"
	"carillon/run"
)

// What is trained.
type (
	// Recipe is a job's configuration as the user wrote it; omitted keys stay unset. Its method With overrides keys.
	Recipe = recipe.Recipe
	// Dataset names a file or a dataset on the hub, and the fields of its records.
	Dataset = job.Dataset
	// Plan is a job that is ready to train.
	Plan = plan.Plan
)

// Where it is trained.
type (
	// TrainOptions name the Runner, and how a language model is evaluated.
	TrainOptions = launch.Options
	// Runner is Local, Cluster or Hosts. All give the same bits, scores and files.
	Runner = launch.Runner
	// Local trains on this machine.
	Local = launch.Local
	// Cluster trains in a running cluster, which package cluster/client connects to.
	Cluster = launch.Cluster
	// Hosts trains on machines that it reaches by ssh, or in a Slurm allocation.
	Hosts = launch.Hosts
	// Memory is the predicted memory of a job, item by item.
	Memory = launch.Prediction
	// Machines are machines that a job could be trained on.
	Machines = steptime.Machines
	// Estimate is the memory, time and cost of a job on Machines.
	Estimate = estimate.Estimate
	// Run is a run's directory and its record: state, hashes, scores and warnings.
	Run = run.Run
	// Event is a progress report for Env.OnEvent. Package run defines its types.
	Event = run.Event
)

// Where untrusted data is trained.
type (
	// Worker previews, trains and merges in a child process, with limits on memory and disk.
	Worker = isolate.Worker
	// WorkerJob is a job for Worker.Train.
	WorkerJob = isolate.Job
	// Planned is what was chosen for a WorkerJob.
	Planned = isolate.Planned
	// Preview is a dataset as a table, and what a job would do with it.
	Preview = isolate.Preview
)

// How a model is used.
type (
	// OpenOptions name the base model for OpenAll, and its precision.
	OpenOptions = predict.OpenOptions
	// Evaluation names Models and their Data. WithBase, By and Answers add to the scores.
	Evaluation = eval.Evaluation
	// Report is the scores of one model in an Evaluation.
	Report = eval.Report
	// ForgettingReport says how far a language model has moved from its base model.
	ForgettingReport = eval.ForgettingReport
	// NamedModel is the path of a model, and a name for it.
	NamedModel = predict.NamedModel
	// Result is an evaluation: one outcome for each record. Its method Scores computes the metrics.
	Result = eval.Result
	// Prediction is a class, labels, a number or an answer.
	Prediction = predict.Prediction
	// PredictOptions configure generation for a language model.
	PredictOptions = predict.Options
	// Table is records with their predictions, for a CSV or JSON file.
	Table = predict.Table
	// TableFile is a CSV or JSON Lines file that is written one Chunk at a time.
	TableFile = predict.TableFile
	// InputStream is the inputs for Model.PredictStream. They are read as they are needed.
	InputStream = predict.InputStream
	// Chunk is consecutive inputs of a stream, with their predictions.
	Chunk = predict.Chunk
	// NoUsableInputError says that a model can take none of its inputs.
	NoUsableInputError = predict.NoUsableInputError

	// Message is a turn of a conversation.
	Message = chat.Message
	// Conversation is messages, and the tools that the assistant can call.
	Conversation = chat.Conversation
	// GenerationConfig configures the output length and the decoding strategy.
	GenerationConfig = infer.GenerationConfig
	// Answer is a generated text.
	Answer = infer.Answer
	// Logprob is a token with its log-probability.
	Logprob = infer.Logprob
)

// How a model is exported.
type (
	// ExportOptions have the Format, the directory Out, and the Dtype and Scale of the weights.
	ExportOptions = launch.ExportOptions
	// ExportFormat is Native, Merged or GGUF.
	ExportFormat = launch.ExportFormat
	// ExportResult is the directory and the hash of an export.
	ExportResult = launch.ExportResult
	// StoredJob names a store, and a job whose checkpoints are in it.
	StoredJob = launch.StoredJob
)

// The formats of Export.
const (
	Native = launch.Native // what training writes: an adapter, or a full model
	Merged = launch.Merged // a Hugging Face model, with the adapter in its weights
	GGUF   = launch.GGUF   // Merged, with files for llama.cpp and Ollama
)

// AllAnswers makes an evaluation generate a response to every prompt.
const AllAnswers = eval.AllAnswers

// Errors to look for with errors.As.
type (
	// InputError says that a recipe, data or a model is wrong or missing.
	InputError = job.InputError
	// UndecidedError lists the ways to read a table whose columns cannot be guessed.
	UndecidedError = guess.Undecided
	// PromptError says what is wrong with one request of several.
	PromptError = infer.PromptError
	// TooLargeError says that a job needs more memory than this machine has.
	TooLargeError = launch.TooLargeError
	// LongerError refuses to resume a job with more steps, and says how to train its result further.
	LongerError = launch.LongerError
)

// Errors to look for with errors.Is, even if they occurred on another machine.
var (
	ErrStopped           = launch.ErrStopped           // the run was stopped and saved; Resume continues it
	ErrStillRunning      = launch.ErrStillRunning      // the job continues in the cluster
	ErrHasCheckpoint     = launch.ErrHasCheckpoint     // the job was trained before, and is not resumed
	ErrDirInUse          = launch.ErrDirInUse          // the output directory has another run
	ErrNoRun             = launch.ErrNoRun             // there is nothing to resume
	ErrJobExists         = launch.ErrJobExists         // the cluster has a job of this name
	ErrNeedsNoNodes      = launch.ErrNeedsNoNodes      // only Local trains with this method
	ErrNoStore           = launch.ErrNoStore           // Hosts needs a store
	ErrBadStore          = launch.ErrBadStore          // the store cannot keep checkpoints
	ErrNoCheckpoints     = launch.ErrNoCheckpoints     // a run's store is not where the run says
	ErrWhichJob          = launch.ErrWhichJob          // the store has several jobs, and none is named
	ErrNeedsFormat       = launch.ErrNeedsFormat       // the export cannot be Native
	ErrNeedsOut          = launch.ErrNeedsOut          // the export needs a directory
	ErrNoModel           = eval.ErrNoModel             // an evaluation has only data
	ErrNoData            = eval.ErrNoData              // an evaluation has only a model
	ErrCrashed           = isolate.ErrCrashed          // a Worker's process has ended without a result
	ErrDiskLimit         = isolate.ErrDiskLimit        // a Worker has exceeded MaxDisk
	ErrDiscard           = isolate.ErrDiscard          // as a context's cause, it stops a Worker's run without saving
	ErrNotFinite         = allreduce.ErrNotFinite      // training has diverged
	ErrStoreFull         = objstore.ErrFull            // a checkpoint does not fit into the store
	ErrOtherBackend      = leader.ErrOtherBackend      // a node's backend gives different bits, and mixed is not set
	ErrDamagedCheckpoint = leader.ErrDamagedCheckpoint // the state is lost; Resume continues from an older checkpoint
	ErrDataChanged       = eval.ErrDataChanged         // the validation examples are no longer the run's
	ErrNoBase            = predict.ErrNoBase           // an adapter's base model cannot be found
	ErrNoReference       = predict.ErrNoReference      // the model was stored without hashes and probes
	ErrNoChat            = predict.ErrNoChat           // the model answers only a single message
	ErrNoTemplate        = infer.ErrNoTemplate         // a conversation needs a chat template
	ErrTooLong           = infer.ErrTooLong            // a text has more tokens than the model takes
	ErrNoText            = predict.ErrNoText           // the model predicts classes or numbers
)
