package predict

import (
	"context"
	"fmt"

	"carillon/data/schema"
	"carillon/job/tasks"
)

// predictor makes and formats the predictions of a task. The argument labels is always Model.Labels.
type predictor interface {
	// predict returns a prediction for each input.
	predict(ctx context.Context, m *Model, inputs []schema.Input, o Options) ([]Prediction, error)
	// describe returns a prediction as one line of text.
	describe(p Prediction, labels []string) string
	// fields returns what a prediction adds to its record in a Table.
	fields(p Prediction, labels []string) []Field
}

var predictors = map[tasks.Task]predictor{
	tasks.CausalLM:   textPredictor{},
	tasks.Seq2SeqLM:  textPredictor{},
	tasks.DPO:        textPredictor{},
	tasks.SimPO:      textPredictor{},
	tasks.ORPO:       textPredictor{},
	tasks.GRPO:       textPredictor{},
	tasks.MaskedLM:   maskedPredictor{},
	tasks.SeqCls:     classPredictor{},
	tasks.MultiLabel: labelSetPredictor{},
	tasks.TokenCls:   wordPredictor{},
	tasks.Regression: numberPredictor{},
	tasks.Reranker:   relevancePredictor{},
	tasks.Reward:     rewardPredictor{},
	tasks.Embedding:  embeddingPredictor{},
	tasks.Similarity: cosinePredictor{},
}

// predictorOf returns the predictor of a task. It panics for an unknown task, which Open has already refused.
func predictorOf(task tasks.Task) predictor {
	p, ok := predictors[task]
	if !ok {
		panic(fmt.Sprintf("task_type %q has no predictor", task))
	}
	return p
}

// Formatted returns a prediction for each of the inputs, which must already be in the model's format. Unlike
// [Model.PredictInputs], it does not check them.
func Formatted(ctx context.Context, m *Model, inputs []schema.Input) ([]Prediction, error) {
	return predictorOf(m.Task).predict(ctx, m, inputs, Options{})
}

// decoder turns the outputs of a classification or regression head into a prediction. The predictors of these tasks
// implement it, and get their predict method by embedding withHead.
type decoder interface {
	decode(in schema.Input, outputs []float64, labels []string) Prediction
}

// Decode turns the outputs of a classification or regression head into a prediction. It applies no decision
// threshold: call [Decide] afterwards if the model has one.
func Decode(task tasks.Task, in schema.Input, outputs []float64, labels []string) Prediction {
	return predictorOf(task).(decoder).decode(in, outputs, labels)
}

// withHead is embedded in the predictors that implement decoder. It runs the model's head, and decodes the outputs.
type withHead struct{}

func (withHead) predict(ctx context.Context, m *Model, inputs []schema.Input, _ Options) ([]Prediction, error) {
	outputs, cut, err := finiteOutputs(ctx, m, inputs)
	if err != nil {
		return nil, err
	}

	all := make([]Prediction, len(outputs))
	for i, row := range outputs {
		all[i] = Decode(m.Task, inputs[i], row, m.Labels)
		if threshold := m.Threshold(); threshold > 0 {
			Decide(m.Task, &all[i], m.Labels, threshold)
		}
		all[i].TextTruncated = cut[i]
	}
	return all, nil
}
