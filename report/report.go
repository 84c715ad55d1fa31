// Package report writes what a run leaves for people: the loss curve, TensorBoard's event file, and a page
// with the result.
//
// # How
//
// Write computes everything from the run's metrics and its evaluation. The page is one file and needs no
// network.
//
// # Failure
//
// A run without steps, such as one of method feature, gets only the page. The files are replaced whole.
//
// # Who decides
//
// The caller evaluates the model. Verdict, a pure function, says whether it has learned, and what to try if not.
package report

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"os"
	"path/filepath"
	"strings"
	"time"

	"carillon/cluster/launch"
	"carillon/cluster/leader"
	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/metrics"
	"carillon/model/infer"
)

// The files that Write makes in a run's output directory.
const (
	CurveFile  = "loss.svg"
	PageFile   = "report.html"
	EventsFile = "tensorboard/events.out.tfevents.carillon"
)

// Run is a finished run.
type Run struct {
	launch.Result
	Spec     job.Spec
	Width    int // of the base model; 0: not known
	Steps    []leader.Metrics
	Recipe   string      // its text
	Summary  string      // how good the model is, in some lines
	HeldOut  *infer.Loss // of a classifier or a regression; nil: it was not evaluated
	BaseLoss *float64    // of a language model: the held-out loss of its base; nil: not known
	Samples  []Sample    // of a language model
	Command  string      // that has trained, without its recipe; "": carillon train
	Ended    time.Time
}

// Sample is a held-out example, and what the model answers before and after the training.
type Sample struct{ Prompt, Reference, Before, After string }

// Read reads the recipe and the metrics that a run has left in its output directory.
func Read(res launch.Result) (r Run, err error) {
	file := filepath.Join(res.OutputDir, launch.RecipeFile(res.Job))
	r = Run{Result: res, Ended: time.Now()}
	text, err := bounded.ReadFile(file, bounded.Config)
	if err != nil {
		return r, err
	}
	r.Recipe = string(text)
	if r.Spec, err = job.Parse(file, text); err != nil || res.Steps == 0 {
		return r, err
	}
	r.Steps, err = leader.ReadMetrics(filepath.Join(res.OutputDir, launch.MetricsFile))
	if errors.Is(err, os.ErrNotExist) { // all steps were made on another machine
		err = nil
	}
	return r, err
}

// Write writes the files into the run's output directory.
func Write(r Run) (err error) {
	files := map[string][]byte{}
	if len(r.Steps) > 0 {
		files[EventsFile] = events(r.Steps, float64(r.Ended.UnixMilli())/1000-r.Seconds)
		if files[CurveFile], err = curve(r.Steps); err != nil {
			return err
		}
	}
	if files[PageFile], err = r.page(files[CurveFile]); err != nil {
		return err
	}
	for name, data := range files {
		path := filepath.Join(r.OutputDir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), durable.WriteFile(path, data, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// class is a row of the page's table of classes.
type class struct {
	Name string
	metrics.Score
	As []cell
}

// cell is how often a class was predicted as another one.
type cell struct {
	Count int
	Share float64 // of the class's examples, 0 to 1
	Right bool
}

// mostClasses is the largest number of classes whose confusion is shown.
const mostClasses = 30

func (r Run) page(svg []byte) ([]byte, error) {
	at := max(0, bytes.Index(svg, []byte("<svg"))) // after the XML declaration
	var out bytes.Buffer
	heldOut := ""
	if r.HeldOutLoss != nil {
		heldOut = fmt.Sprintf("%.4f", *r.HeldOutLoss)
	}
	err := pageTemplate.Execute(&out, map[string]any{
		"Run": r, "HeldOutLoss": heldOut, "Curve": template.HTML(svg[at:]), "Classes": r.classes(), "Summary": strings.TrimSpace(r.Summary),
		"Took": time.Duration(r.Seconds * float64(time.Second)).Round(time.Second), "Ended": r.Ended.Format("2006-01-02 15:04"),
	})
	return out.Bytes(), err
}

// classes returns how well each class is predicted, and as what.
func (r Run) classes() (all []class) {
	if r.HeldOut == nil || r.HeldOut.Task != job.SeqCls || len(r.HeldOut.Labels) > mostClasses {
		return nil
	}
	c := r.HeldOut.Confusion()
	for i, name := range r.HeldOut.Labels {
		row := class{Name: name, Score: c.Class(i)}
		for j, n := range c[i] {
			row.As = append(row.As, cell{n, float64(n) / float64(max(1, row.Support)), i == j})
		}
		all = append(all, row)
	}
	return all
}
