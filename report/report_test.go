package report

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/cluster/launch"
	"carillon/cluster/leader"
	"carillon/job"
	"carillon/model/infer"
	"carillon/train"
)

func steps() []leader.Metrics {
	return []leader.Metrics{
		{StepInfo: train.StepInfo{Step: 1, LearningRate: 0.001, Seconds: 0.5}, Loss: 2.5, GradNorm: 3, TokensPerSecond: 100},
		{StepInfo: train.StepInfo{Step: 2, LearningRate: 0.0005, Seconds: 0.5}, Loss: 1.25, GradNorm: 1.5, TokensPerSecond: 200, EvalLoss: new(1.75)},
	}
}

// testdata/events.tfevents was written by tensorboard 2.22 for the same steps.
func TestEventsAreThoseOfTensorBoard(t *testing.T) {
	want, err := os.ReadFile("testdata/events.tfevents")
	if err != nil {
		t.Fatal(err)
	}
	if got := events(steps(), 1000.5); !bytes.Equal(got, want) {
		t.Errorf("%x\nwant\n%x", got, want)
	}
}

func TestWrite(t *testing.T) {
	r := Run{
		Result:  launch.Result{Job: "mails", Task: job.SeqCls, HeldOutLoss: new(1.75), OutputDir: t.TempDir(), Export: "out/adapter"},
		Steps:   steps(),
		Recipe:  "method: lora <&>",
		HeldOut: &infer.Loss{Task: job.SeqCls, Examples: 3, Correct: 2, Truth: []float64{0, 1, 1}, Predicted: []float64{0, 1, 0}, Labels: []string{"billing", "What is &lt;b&gt;?", "<dd>no idea</dd>", "<script>"}},
		Samples: []Sample{{"What is <b>?", "bold", "no idea", "a tag"}},
		Ended:   time.Now(),
	}
	if err := Write(r); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(r.OutputDir, PageFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"<svg", "<dd>1.7500</dd>", "<dd>0.6667</dd>", "billing", "&lt;script&gt;", "method: lora &lt;&amp;&gt;", "rgb(var(--good) / 1.00)"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page has no %q", want)
		}
	}
	for _, file := range []string{CurveFile, EventsFile} {
		if _, err := os.Stat(filepath.Join(r.OutputDir, file)); err != nil {
			t.Error(err)
		}
	}
	r.Steps = nil
	if err := Write(r); err != nil {
		t.Errorf("a run without steps: %v", err)
	}
}
