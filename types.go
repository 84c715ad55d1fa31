package carillon

import (
	"carillon/allreduce"
	"carillon/cluster/leader"
	"carillon/data"
	"carillon/data/chat"
	"carillon/data/guess"
	"carillon/eval"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	"carillon/metrics"
	"carillon/model/steptime"
	"carillon/objstore"
	"carillon/plan"
	"carillon/plan/estimate"
	"carillon/plan/memory"
	"carillon/predict"
	"carillon/predict/infer"
	"carillon/run"
)

// These types describe a job.
type (
	// Recipe is a job's configuration as the user wrote it, without defaults. Its With method returns a copy with
	// some settings changed, as in With("learning_rate=1e-4").
	Recipe = recipe.Recipe
	// Dataset names a data file or a dataset on the Hugging Face Hub, and optionally the columns to use.
	Dataset = job.Dataset
	// Plan is a job that is ready to train: its recipe is checked, and all its settings are chosen.
	Plan = plan.Plan
)

// These types say where a job is trained, and describe its result.
type (
	// TrainOptions say where a plan is trained, and how its result is evaluated. The zero value trains on this machine.
	TrainOptions = launch.Options
	// Runner is the place where a job is trained: [Local], [Cluster] or [Hosts]. The result does not depend on it.
	Runner = launch.Runner
	// Local trains on this machine.
	Local = launch.Local
	// Cluster trains in a running cluster. Connect to the cluster with package cluster/client.
	Cluster = launch.Cluster
	// Hosts trains on machines that it reaches by ssh, or in a Slurm allocation.
	Hosts = launch.Hosts
	// Memory is the predicted memory of a job, item by item.
	Memory = memory.Prediction
	// Machines describes the hardware for which [EstimateOn] estimates a job.
	Machines = steptime.Machines
	// Estimate is the memory, time and cost of a job on Machines.
	Estimate = estimate.Estimate
	// Run is the output directory of a training, with its recorded state, hashes, scores and warnings.
	Run = run.Run
	// Event is a progress report, a note or a warning for Env.OnEvent. Package run defines the types of events.
	Event = run.Event
)

// These types are for predicting and evaluating.
type (
	// OpenOptions let [OpenAll] override the base model, its quantization, the task and the decision threshold.
	OpenOptions = predict.OpenOptions
	// Evaluation names the models and the data for [Evaluate]. It can also ask for a comparison with the base
	// model, a breakdown by columns, and generated answers.
	Evaluation = eval.Evaluation
	// Report holds the scores of one model in an [Evaluation].
	Report = eval.Report
	// ForgettingReport says how far a language model has moved from its base model.
	ForgettingReport = eval.ForgettingReport
	// NamedModel is the path of a model, with an optional name for messages and reports.
	NamedModel = predict.NamedModel
	// Result holds a model's prediction and loss for each evaluated record. Its Scores method computes the metrics.
	Result = eval.Result
	// Scores holds the metrics of an evaluation, by name, with their confidence intervals.
	Scores = metrics.Scores
	// Prediction is a model's output for one input: a class, labels, a number, an embedding or an answer.
	Prediction = predict.Prediction
	// PredictOptions configure generation for a language model.
	PredictOptions = predict.Options
	// Table holds records with their predictions, and writes them as CSV or JSON Lines.
	Table = predict.Table
	// TableFile is a CSV or JSON Lines file that is written one Chunk at a time.
	TableFile = predict.TableFile
	// InputStream provides the inputs for [Model.PredictStream], and reads them as they are needed.
	InputStream = predict.InputStream
	// Chunk holds consecutive inputs of a stream, with their predictions.
	Chunk = predict.Chunk
	// NoUsableInputError says that all inputs for a model are unusable, for example because they are empty.
	NoUsableInputError = predict.NoUsableInputError

	// Message is a turn of a conversation.
	Message = chat.Message
	// Conversation holds messages, and the tools that the assistant can call.
	Conversation = chat.Conversation
	// GenerationConfig configures the output length and the decoding strategy.
	GenerationConfig = infer.GenerationConfig
	// Answer is a generated text, with any reasoning and tool calls.
	Answer = infer.Answer
	// Logprob is a token with its log-probability.
	Logprob = infer.Logprob
)

// AllAnswers is the value of Evaluation.Answers that generates an answer to every prompt.
const AllAnswers = eval.AllAnswers

// Check for these error types with [errors.As].
type (
	// InputError says that a recipe, data or a model is wrong or missing.
	InputError = job.InputError
	// DatasetError says which of a recipe's datasets cannot be read, and wraps the cause.
	DatasetError = data.DatasetError
	// UndecidedError says that the roles of a table's columns are ambiguous, and lists the ways to read the table.
	UndecidedError = guess.Undecided
	// PromptError says which prompt cannot be answered, and why.
	PromptError = infer.PromptError
	// TooLargeError says that a job needs more memory than a machine has.
	TooLargeError = memory.TooLargeError
	// ForkableError says why a job cannot go on as it is, and with which changes a fork of it can.
	ForkableError = launch.ForkableError
)

// Check for these errors with [errors.Is]. That also works if they occurred on another machine.
var (
	// ErrStopped means that the run was stopped and saved. [Resume] continues it.
	ErrStopped = launch.ErrStopped
	// ErrStillRunning means that the caller has stopped waiting, but the job continues in the cluster.
	ErrStillRunning = launch.ErrStillRunning
	// ErrDetached is the ErrStillRunning of [Hosts]. [Resume] attaches to the job again.
	ErrDetached = launch.ErrDetached
	// ErrDetach is a cause with which to end a context, so that [Hosts] leaves the job running instead of stopping it.
	ErrDetach = launch.ErrDetach
	// ErrAlreadyLaunched means that [Hosts] still runs a job with this name, and the plan does not resume it.
	ErrAlreadyLaunched = launch.ErrAlreadyLaunched
	// ErrHasCheckpoint means that the job already has a checkpoint with the same settings, but the plan does not resume it.
	ErrHasCheckpoint = launch.ErrHasCheckpoint
	// ErrStarted means that a job with the same name and settings has saved nothing yet and may be running, but the plan does not
	// resume it.
	ErrStarted = launch.ErrStarted
	// ErrDirInUse means that the output directory contains another run.
	ErrDirInUse = launch.ErrDirInUse
	// ErrNameInUse means that the store has another job with this name.
	ErrNameInUse = launch.ErrNameInUse
	// ErrNoRun means that there is no run to resume.
	ErrNoRun = launch.ErrNoRun
	// ErrJobExists means that the cluster already has a job with this name.
	ErrJobExists = launch.ErrJobExists
	// ErrNeedsNoNodes means that the recipe's method can be trained only with [Local].
	ErrNeedsNoNodes = launch.ErrNeedsNoNodes
	// ErrNoStore means that [Hosts] was given no store for the checkpoints.
	ErrNoStore = launch.ErrNoStore
	// ErrBadStore means that the store cannot keep checkpoints.
	ErrBadStore = launch.ErrBadStore

	// ErrNoModel means that an [Evaluation] names a data file, but no model.
	ErrNoModel = eval.ErrNoModel
	// ErrNoData means that an [Evaluation] names no data to evaluate on.
	ErrNoData = eval.ErrNoData

	// ErrNotFinite means that the training has diverged to NaN or infinity.
	ErrNotFinite = allreduce.ErrNotFinite
	// ErrStoreFull means that a checkpoint does not fit into the store.
	ErrStoreFull = objstore.ErrFull
	// ErrOtherBackend means that a node's backend computes different bits, and the recipe does not set "mixed: true".
	ErrOtherBackend = leader.ErrOtherBackend
	// ErrDamagedCheckpoint means that the job's state cannot be restored. [Resume] continues from an older checkpoint.
	ErrDamagedCheckpoint = leader.ErrDamagedCheckpoint

	// ErrDataChanged means that a run's data has changed since the training, so its validation set cannot be rebuilt.
	ErrDataChanged = eval.ErrDataChanged
	// ErrNoBase means that the base model of an adapter cannot be opened.
	ErrNoBase = predict.ErrNoBase
	// ErrNoReference means that a model cannot be verified, because it was stored without hashes and expected outputs.
	ErrNoReference = predict.ErrNoReference
	// ErrNoChat means that a model can answer only a single message, not a conversation.
	ErrNoChat = predict.ErrNoChat
	// ErrNoTemplate means that a conversation needs a chat template, and the model has none.
	ErrNoTemplate = infer.ErrNoTemplate
	// ErrTooLong means that a text has more tokens than the model accepts.
	ErrTooLong = infer.ErrTooLong
	// ErrNoText means that a model does not generate text.
	ErrNoText = predict.ErrNoText
)

// DefaultMaxWait is the default of [Hosts].MaxWait.
const DefaultMaxWait = launch.DefaultMaxWait
