package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"carillon/backend"
	"carillon/job"
	"carillon/job/rng"
	"carillon/model"
)

// stepVerb is the argument with which this program starts itself as a child process. The child runs Carillon's
// training steps in a comparison with PyTorch.
const stepVerb = "method-step"

// stepReport is a JSON line that the child process prints. The first has the loss and the number of trainable
// parameters, each of the next has the time of one step, and the last has the peak memory.
type stepReport struct {
	Loss     float64 `json:"loss,omitempty"`
	Trained  int     `json:"trained,omitempty"`
	Versions string  `json:"versions,omitempty"`
	Seconds  float64 `json:"seconds,omitempty"`
	CPU      float64 `json:"cpu,omitempty"`  // processor time of all threads, in seconds
	Peak     float64 `json:"peak,omitempty"` // peak memory in bytes

	Pieces []string `json:"pieces,omitempty"` // the text of each token of a chat's answer
}

// methodStep is the main function of the child process. For each line of input, it runs one step of a fine-tuning
// method: a forward and a backward pass, or only a forward pass for the method "feature". A step includes copying
// the trainable parameters to the device, and the gradient back.
func methodStep(args []string, in io.Reader, out io.Writer) error {
	if len(args) != 4 {
		return fmt.Errorf("%s has %d arguments; want a shape, a method, a model's directory and a number of lanes", stepVerb, len(args))
	}

	s, err := shapeOf(args[0])
	if err != nil {
		return err
	}
	s.lanes, err = strconv.Atoi(args[3])
	if err != nil {
		return err
	}

	be, err := backend.Open(context.Background(), backend.Options{Name: backend.CPU, Offline: true})
	if err != nil {
		return err
	}
	m, err := model.Load(be, args[2], model.Options{})
	if err != nil {
		return err
	}
	defer m.Close()

	step, first, err := stepOf(m, s, args[1])
	if err != nil {
		return err
	}
	return serve(in, json.NewEncoder(out), step, first)
}

// serve runs a first step and reports it, then one step per line of input.
func serve(in io.Reader, out *json.Encoder, step func() (float64, error), first stepReport) (err error) {
	if first.Loss, err = step(); err != nil {
		return err
	}
	if err := out.Encode(first); err != nil {
		return err
	}

	for lines := bufio.NewScanner(in); lines.Scan(); {
		start := time.Now()
		used := processTime()
		if _, err := step(); err != nil {
			return err
		}
		if err := out.Encode(stepReport{Seconds: time.Since(start).Seconds(), CPU: (processTime() - used).Seconds()}); err != nil {
			return err
		}
	}

	return out.Encode(stepReport{Peak: peakMemory()})
}

// stepOf returns a function that runs one step, and a report with the number of trainable parameters. The function
// returns the mean loss, as PyTorch does, or for the method "feature" the mean absolute value of the features.
func stepOf(m *model.Model, s shape, method string) (func() (float64, error), stepReport, error) {
	in := s.lane()
	if method == "feature" {
		e, err := m.Encoder("mean", job.InputFormat{})
		if err != nil {
			return nil, stepReport{}, err
		}

		step := func() (float64, error) {
			x, err := e.Features(in)
			return meanAbs(x), err
		}
		return step, stepReport{}, nil
	}

	session, err := m.NewSession(model.SettingsOf(s.spec(method)))
	if err != nil {
		return nil, stepReport{}, err
	}

	flat := session.Memory()
	grad := make([]float32, session.Size())
	if flat == nil {
		flat = session.Initial()
	}

	step := func() (total float64, err error) {
		if err := session.Upload(flat); err != nil {
			return 0, err
		}
		for range s.lanes {
			loss, err := session.Gradient(in, rng.Key{}, grad)
			if err != nil {
				return 0, err
			}
			total += float64(loss) / s.lossTerms()
		}
		return total, nil
	}
	return step, stepReport{Trained: session.Size()}, nil
}

func meanAbs(x []float32) (sum float64) {
	for _, v := range x {
		sum += math.Abs(float64(v))
	}
	return sum / float64(len(x))
}

// peakMemory returns the peak memory of this process in bytes, or 0 if it is not known.
func peakMemory() float64 {
	status, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(status)) {
		var kib float64
		if n, _ := fmt.Sscanf(line, "VmHWM: %f kB", &kib); n == 1 {
			return kib * 1024
		}
	}
	return 0
}
