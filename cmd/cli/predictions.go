package cli

import (
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon/model/infer"
	"carillon/predict"
)

// checkPredictions returns an error if --predictions cannot be written, before the models are loaded.
func (f evalFlags) checkPredictions(cmd *cobra.Command, adapters []infer.Adapter) error {
	if f.predictions == "" {
		return nil
	}
	if len(adapters) > 1 {
		return usage(cmd, "--predictions is for one adapter, not %d", len(adapters))
	}
	_, err := predictFlags{out: f.predictions}.newWriter(cmd, "")
	return err
}

// writePredictions writes the held-out examples with what the model predicts to --predictions.
func (e evaluation) writePredictions(cmd *cobra.Command, r evalRow) error {
	out := predictFlags{out: e.predictions}
	if !isLabelled(e.spec.TaskType) {
		asCSV := strings.EqualFold(filepath.Ext(e.predictions), ".csv")
		return out.print(cmd, func(w io.Writer) error { return predict.WriteAnswered(w, r.answers, asCSV) })
	}
	m, err := predict.Open(cmd.Context(), e.backend, predict.Options{Base: e.spec.BaseModel, Adapter: r.Dir})
	if err != nil {
		return err
	}
	defer m.Close()
	inputs, err := e.corpus.HeldOutInputs(cmd.Context(), e.spec)
	if err != nil {
		return err
	}
	all, err := m.Predict(cmd.Context(), inputs, nil)
	if err != nil {
		return err
	}
	write, err := out.newWriter(cmd, "")
	if err != nil {
		return err
	}
	return out.print(cmd, func(w io.Writer) error { return write(w, m, inputs, all) })
}
