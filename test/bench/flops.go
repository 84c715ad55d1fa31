package main

import (
	"context"
	"fmt"
	"slices"

	"carillon/backend"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/plan"
	runs "carillon/run"
	"carillon/shard"
)

// This file compares the FLOPs of a job's matmuls with the least that its examples need. The former are counted in the job's graphs,
// and the latter follow from the dimensions of the model. The least has no padding, no logits without a label, no masked attention,
// and none of an adapter's own work.

// dimensions are those of a base model.
type dimensions struct {
	input  float64 // the weights that multiply each token of the input
	target float64 // the same for each token of an encoder-decoder model's target
	head   float64 // the same for each label of a token
	width  float64 // the width of the queries, summed over the blocks
	causal bool
}

// dimensionsOf has the models whose FLOPs are counted.
var dimensionsOf = map[string]dimensions{
	miniLM:     {input: 6 * 12 * 384 * 384, width: 6 * 384},
	distilBERT: {input: 6 * 12 * 768 * 768, head: 768 * (768 + 30522), width: 6 * 768},
	modernBERT: {input: 22 * 768 * (4*768 + 3*1152), width: 22 * 768},
	smolLM:     {input: 30 * 576 * (2*576 + 2*192 + 3*1536), head: 576 * 49152, width: 30 * 576, causal: true},
	t5Small:    {input: 6 * 14 * 512 * 512, target: 6 * 14 * 512 * 512, head: 512 * 32128, width: 6 * 512},
}

// least returns the FLOPs of a forward and backward pass over texts, with each shared beginning once.
func (d dimensions) least(spec job.Spec, texts []layout.Text) float64 {
	// A weight takes 2 FLOPs for a token in the forward pass, and as many for each gradient. A score takes 4, and 8 for the gradients.
	perWeight := 4.0
	perScore := 12.0
	if spec.Method == "full" {
		perWeight += 2
	}
	if spec.TaskType == tasks.DPO { // The reference has a forward pass.
		perWeight += 2
		perScore += 4
	}

	limit := 0
	if d.causal {
		limit = spec.LanePlan().Longest.Tokens
	}

	scores := 0
	for _, t := range texts {
		n := len(t.Tokens)
		switch {
		case d.causal:
			scores += n * n / 2
		case t.Target != nil:
			m := len(t.Target.Tokens)
			scores += n*n + n*m + m*m/2
		default:
			scores += n * n
		}
	}
	for _, n := range layout.SharedLengths(texts, limit) {
		scores -= n * n / 2
	}

	load := layout.LoadOf(texts, limit)
	weights := d.input*float64(load.Tokens) + d.target*float64(load.Targets) + d.head*float64(load.Labels)
	return perWeight*weights + perScore*d.width*float64(scores)
}

// flopCounter counts the FLOPs in the graphs of a job.
type flopCounter struct {
	spec  job.Spec
	known map[[2]int]float64 // by the number of a shape, and its chunks of labels
}

// done returns the FLOPs that a pass with the given texts runs on a CPU.
func (c flopCounter) done(texts []layout.Text) (flops float64, _ error) {
	lanes := c.spec.LanePlan()
	load := layout.LoadOf(texts, lanes.Shared)
	shape := lanes.ShapeFor(load)

	key := [2]int{shape, (load.Labels - 1) / max(1, lanes.Chunk)}
	if flops, ok := c.known[key]; ok {
		return flops, nil
	}

	costs, err := model.LaneCosts(backend.CPU, model.SettingsOf(c.spec), map[int]layout.Load{shape: load})
	if err != nil {
		return 0, err
	}

	for _, b := range costs[shape].Buckets {
		kernels := slices.Concat(b.Forward.Kernels, b.Backward.Kernels)
		if c.spec.TaskType == tasks.DPO {
			kernels = append(kernels, b.Forward.Kernels...)
		}
		for _, k := range kernels {
			flops += k.FLOPs
		}
	}

	c.known[key] = flops
	return flops, nil
}

// flopRatios returns two cells of a table for the run in a directory: its FLOPs over the least, with a shared beginning once for each
// lane, and once for each step.
func flopRatios(ctx context.Context, dir, base string) ([]string, error) {
	r, err := runs.Open(dir)
	if err != nil {
		return nil, err
	}
	recipe, err := r.Settings()
	if err != nil {
		return nil, err
	}
	p, err := plan.Make(ctx, runs.Env{}, recipe)
	if err != nil {
		return nil, err
	}

	// GRPO's answers are not known without training.
	d, ok := dimensionsOf[base]
	if !ok || p.Spec.TaskType == tasks.GRPO {
		return []string{"", ""}, nil
	}

	set, err := shard.Open(r.Path(runs.DataFile))
	if err != nil {
		return nil, err
	}
	defer set.Close()

	counter := flopCounter{spec: p.Spec, known: map[[2]int]float64{}}
	sampler := shard.Sampler(p.Spec.SamplerConfig())

	const steps = 50
	var done, byLane, byStep float64
	var b shard.Batch

	for step := range min(steps, p.Spec.TotalSteps(set.EpochLen())) {
		var all []layout.Text
		for lane := range sampler.Lanes {
			set.Batch(&b, sampler, uint64(step), lane)
			texts := textsOf(&b, p.Spec)
			all = append(all, texts...)

			for _, pass := range p.Spec.LanePlan().Split(texts, 1) {
				flops, err := counter.done(pass)
				if err != nil {
					return nil, err
				}
				done += flops
			}
			byLane += d.least(p.Spec, texts)
		}
		byStep += d.least(p.Spec, all)
	}
	return []string{fmt.Sprintf("%.2f", done/byLane), fmt.Sprintf("%.2f", done/byStep)}, nil
}

// textsOf returns what the model reads of a batch.
func textsOf(b *shard.Batch, spec job.Spec) (texts []layout.Text) {
	if !spec.TaskType.HasGroups() {
		for row := range b.Real {
			texts = append(texts, b.Texts(row, spec.Reading())...)
		}
		return texts
	}

	for _, g := range b.Groups {
		for _, row := range g.Rows {
			t := layout.Text{Tokens: slices.Clone(row.Tokens), Labels: slices.Repeat([]int32{layout.NoLabel}, len(row.Tokens))}
			if spec.TaskType.PredictsTokens() {
				copy(t.Labels[row.Start-1:], row.Tokens[row.Start:])
			}
			texts = append(texts, t)
		}
	}
	return texts
}
