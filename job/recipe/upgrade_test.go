package recipe

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

var (
	someBase = [32]byte{1}
	someData = [32]byte{2}

	// savedByOther describes a job whose identity another version has computed.
	savedByOther = Saved{
		Identity: strings.Repeat("ab", 32),
		BaseHash: fmt.Sprintf("%x", someBase),
		DataHash: fmt.Sprintf("%x", someData),
		Step:     30,
		Program:  "0.1.0+earlier",
	}
)

func TestAJobOfThisVersionNeedsNoUpgrade(t *testing.T) {
	s := whole(t)
	saved := savedByOther
	saved.Identity = fmt.Sprintf("%x", Identity(s, someBase, someData))

	if got := must(Upgrade(s, saved)); got.IsUpgraded() {
		t.Errorf("the upgrades are %+v", got.Upgrades)
	}
}

func TestAnUpgradedJobKeepsItsIdentity(t *testing.T) {
	s := must(DecodeSpec(must(Upgrade(whole(t), savedByOther)).Encode()))

	if got := fmt.Sprintf("%x", Identity(s, someBase, someData)); got != savedByOther.Identity {
		t.Errorf("the identity is %s", got)
	}
	if again := must(Upgrade(s, savedByOther)); len(again.Upgrades) != 1 || !s.KeepsState(30, 200) {
		t.Errorf("the upgrades are %+v, and step 30 is kept: %v", again.Upgrades, s.KeepsState(30, 200))
	}

	// The identity still covers the inputs and the settings.
	faster := s
	faster.LearningRate *= 2
	others := [][32]byte{Identity(faster, someBase, someData), Identity(s, someData, someData), Identity(s, someBase, someBase)}
	for _, other := range others {
		if fmt.Sprintf("%x", other) == savedByOther.Identity {
			t.Error("another job has the same identity")
		}
	}
}

func TestAJobIsUpgradedAgain(t *testing.T) {
	s := whole(t)
	s.Upgrades = []job.Upgrade{{Step: 10, From: "first", To: "second", Hash: strings.Repeat("cd", 32), Identity: savedByOther.Identity}}

	if err := CheckVersion(s, savedByOther.Identity, savedByOther.BaseHash, savedByOther.DataHash); !errors.Is(err, job.ErrOtherVersion) {
		t.Errorf("this version may join a job that was upgraded to another: %v", err)
	}

	got := must(Upgrade(s, savedByOther)).Upgrades
	if len(got) != 2 || got[0] != s.Upgrades[0] || got[1].From != "second" || got[1].Step != 30 {
		t.Errorf("the upgrades are %+v", got)
	}
}

func loraRecipe(changes ...string) Recipe {
	return must(must(Parse("r.yaml", []byte("base_model: b\ndatasets: [{path: d.jsonl}]\nmethod: lora\n"))).With(changes...))
}

// withOtherDefaults returns the spec that a version with other defaults would make of loraRecipe.
func withOtherDefaults(facts Facts) job.Spec {
	s, _, _ := Resolve(loraRecipe("adam_beta2=0.95", "lora.r=3", "lanes=3", "micro_batch_size=5", "val_set_size=0.31"), facts)
	return s
}

func TestAnUpgradedJobKeepsItsDefaults(t *testing.T) {
	facts := factsFor(tasks.CausalLM)
	saved := must(Upgrade(withOtherDefaults(facts), savedByOther))
	facts.Saved = &saved

	got, _, err := Resolve(loraRecipe(), facts)
	if diff := Differences(got, saved); err != nil || diff != nil || !slices.Equal(got.Upgrades, saved.Upgrades) {
		t.Errorf("%v; the settings differ: %q; the upgrades are %+v", err, diff, got.Upgrades)
	}

	// What the user writes is still compared with the checkpoint.
	got, _, _ = Resolve(loraRecipe("adam_beta2=0.9"), facts)
	if diff := Differences(got, saved); len(diff) != 1 {
		t.Errorf("the settings differ in %q, want adam_beta2", diff)
	}
}

func TestVariantsKeepTheDefaultsOfAnotherVersion(t *testing.T) {
	facts := factsFor(tasks.CausalLM)
	earlier := withOtherDefaults(facts)
	now, _, _ := Resolve(loraRecipe(), facts)
	kept, _ := loraRecipe().WithDefaultsOf(earlier, now)

	variant := func(changes ...string) job.Spec {
		s, _, err := Resolve(must(kept.With(changes...)), facts)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}

	if changes := Changes(earlier, variant("seed=7")); len(changes) != 1 {
		t.Errorf("another seed changes %+v", changes)
	}
	if s := variant("batch_size=8"); s.BatchSize != 8 || s.AdamBeta2 != 0.95 {
		t.Errorf("with another batch, batch_size is %d and adam_beta2 %v", s.BatchSize, s.AdamBeta2)
	}
	if s := variant("method=full"); s.ValSetSize != 0.31 || s.AdamBeta2 != now.AdamBeta2 {
		t.Errorf("with another method, val_set_size is %v and adam_beta2 %v", s.ValSetSize, s.AdamBeta2)
	}
}

func TestASpecWithValuesThatAreNoLongerValidIsConverted(t *testing.T) {
	s, _, _ := Resolve(loraRecipe(), factsFor(tasks.CausalLM))
	s.WatchPoints = 3
	s.AdamEpsilon = 1e-15

	if _, err := DecodeSpec(s.Encode()); err == nil {
		t.Error("today's spec may have these values")
	}

	fields := specFields(s)
	delete(fields, "padding_free")
	got, err := DecodeSpec(must(json.Marshal(fields)))
	if err != nil || got.WatchPoints != 0 || got.AdamEpsilon != job.MinAdamEpsilon {
		t.Errorf("%v; watch_points is %d, and adam_epsilon %v", err, got.WatchPoints, got.AdamEpsilon)
	}
}
