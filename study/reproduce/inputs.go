package reproduce

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/version"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model"
	"carillon/model/vocabulary"
	"carillon/run"
)

// compareInputs records the differences that can be found without training.
func (x *reproduction) compareInputs(ctx context.Context) error {
	if err := os.MkdirAll(x.Out, 0o755); err != nil {
		return err
	}
	if x.recorded.IsUpgraded() {
		return x.compareUpgradedInputs(ctx)
	}

	x.steps = x.plan.Steps()
	hash, err := x.plan.WriteShard(ctx, x.env, x.shardPath())
	if err != nil {
		return err
	}
	baseHash, err := x.plan.Base.Hash()
	if err != nil {
		return err
	}

	x.compareBase(baseHash, x.plan.Recipe.Spec().BaseModel)
	if err := x.compareData(ctx, hash.String()); err != nil {
		return err
	}
	x.compareSettings()

	if hash.String() != x.run.DataSHA256 && x.result.Causes == nil {
		x.result.add(Version, "the same examples give different tokens; %s", x.versions())
	}
	return nil
}

func (x *reproduction) shardPath() string { return filepath.Join(x.Out, run.DataFile) }

func (x *reproduction) compareBase(hash [32]byte, name string) {
	if got := fmt.Sprintf("%x", hash); got != x.run.BaseSHA256 {
		x.result.differsAt(x.firstStep())
		x.result.add(Base, "%s has the hash %.12s, and the run's base model had %.12s", name, got, x.run.BaseSHA256)
	}
}

// compareBaseAlone checks whether the base model has changed, after planning has failed. The model's hash normally
// comes from the plan, so here it is computed from the files. Nothing is reported if the model cannot be read.
func (x *reproduction) compareBaseAlone(ctx context.Context, spec job.Spec) {
	dir := spec.BaseModel
	if x.env.Locate(ctx, &dir) != nil {
		return
	}
	if _, err := model.KindOf(dir); err != nil {
		return
	}

	dir, err := vocabulary.Extend(ctx, dir, spec.AddedTokens)
	if err != nil {
		return
	}

	if hash, err := model.HashDir(dir, model.SettingsOf(spec).Options()); err == nil {
		x.compareBase(hash, spec.BaseModel)
	}
}

// firstStep returns the number of the run's first step: 1, or 0 if it has no steps because it only fits a linear model.
func (x *reproduction) firstStep() uint64 { return min(1, x.result.Last) }

// derivedKeys are the settings that planning computes from the data and the base model. If either of those has
// changed, a difference in these settings is only a consequence, and is not reported.
var derivedKeys = []string{
	"sequence_len", "length_buckets", "max_target_length", "target_scale", "new_head", "head_bias", "head_learning_rate",
	"pooling", "group_rows", "stop_tokens", "reasoning_tags", "new_tokens", "token_learning_rate",
}

func (x *reproduction) compareSettings() {
	inputsDiffer := x.result.Causes != nil
	if got, want := x.plan.Spec.InitSHA256, x.recorded.InitSHA256; got != want {
		x.result.differsAt(x.firstStep())
		x.result.add(InitialAdapter, "init_from %q has the hash %.12q, and the run's had %.12q", x.plan.Spec.InitFrom, got, want)
	}

	diff := slices.DeleteFunc(recipe.Differences(x.plan.Spec, x.recorded), func(line string) bool {
		key, _, _ := strings.Cut(line, " ")
		return key == "init_from" || (inputsDiffer && slices.Contains(derivedKeys, key))
	})
	if len(diff) > 0 {
		// A setting may take effect at any step, so the first different step is unknown.
		x.result.Step = 0
		x.result.add(Recipe, "%s gives different settings from %s: %s", x.run.Files.Recipe, run.RecordFile, strings.Join(diff, "; "))
	}
}

func (x *reproduction) versions() string {
	recorded := cmp.Or(strings.Join(x.run.Origin.Programs, " and "), "not recorded")
	return fmt.Sprintf("this program is version %s, and the run's was %s", version.Program(), recorded)
}
