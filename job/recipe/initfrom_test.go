package recipe

import (
	"reflect"
	"strings"
	"testing"

	"carillon/job"
)

const adapterHash = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"

// The contents of the initial adapter are part of a job's identity; its path is not.
func TestIdentityIncludesTheInitialAdapter(t *testing.T) {
	none := parsed(t, small)
	from := func(dir, hash string) job.Spec {
		s := none
		s.InitFrom = dir
		s.InitSHA256 = hash
		return s
	}

	here := from("a", adapterHash)
	moved := from("b", adapterHash)
	other := from("a", strings.Repeat("0", 64))
	id := func(s job.Spec) [32]byte { return Identity(s, [32]byte{}, [32]byte{}) }

	if id(here) != id(moved) || len(Differences(here, moved)) > 0 {
		t.Errorf("moving the adapter makes another job: %q", Differences(here, moved))
	}

	for _, s := range []job.Spec{none, other} {
		if diff := Differences(here, s); id(here) == id(s) || len(diff) != 1 || !strings.HasPrefix(diff[0], "init_from is \""+adapterHash) {
			t.Errorf("another initial adapter: %q", diff)
		}
	}
}

func TestTheSectionComesFromTheAdapter(t *testing.T) {
	r := recipeOf(t, small+"init_from: adapters/mine\n")
	if section := r.Spec().LoRA; section != nil {
		t.Fatalf("before the adapter is read, the section is %+v; want none", section)
	}

	section := &job.LoRA{R: 3, LoraAlpha: 5, TargetModules: []string{"c_fc"}, Bias: "none"}
	f := Facts{Adapter: Adapter{Tuning: &job.Tuning{LoRA: section}, SHA256: adapterHash}}
	for _, s := range []job.Spec{resolved(t, r, f), resumed(t, r, f)} {
		if !reflect.DeepEqual(s.LoRA, section) || s.InitSHA256 != adapterHash {
			t.Errorf("init_sha256 %q, section %+v", s.InitSHA256, s.LoRA)
		}
	}

	// If the recipe sets one key of the section, the others still come from the adapter.
	want := *section
	want.LoraDropout = 0.1
	r = with(t, r, "lora.lora_dropout=0.1")
	for _, s := range []job.Spec{resolved(t, r, f), resumed(t, r, f)} {
		if !reflect.DeepEqual(*s.LoRA, want) || section.LoraDropout != 0 {
			t.Errorf("with dropout, the recipe has %+v, and the adapter %+v", s.LoRA, section)
		}
	}
}

// The default learning rate depends on the adapter's section: it is lower for par_bn.
func TestTheLearningRateFollowsTheAdapter(t *testing.T) {
	r := with(t, recipeOf(t, small), "method=adapter", "init_from=adapters/mine")
	f := Facts{Adapter: Adapter{Tuning: &job.Tuning{Bottleneck: &job.Bottleneck{Architecture: "par_bn"}}}}

	if got := resolved(t, r, f).LearningRate; got != 3e-4 {
		t.Errorf("learning_rate %v, want %v", got, 3e-4)
	}
}

func TestParseRefusesInitFrom(t *testing.T) {
	for _, tt := range []struct{ more, want string }{
		{"init_sha256: " + adapterHash, "init_sha256: "},
		{"init_from: a\ninit_sha256: " + strings.ToUpper(adapterHash), "expected a SHA-256 in lower-case hex"},
		{"init_from: a\ninit_sha256: abc", "expected a SHA-256 in lower-case hex"},
	} {
		if _, err := parseSpec("r.yaml", []byte(small+tt.more+"\n")); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v; want %s", tt.more, err, tt.want)
		}
	}

	for _, method := range []string{"full", "bitfit", "feature"} {
		text := strings.Replace(small, "method: lora", "method: "+method, 1) + "init_from: a\n"
		_, err := parseSpec("r.yaml", []byte(text))
		if err == nil || !strings.Contains(err.Error(), "init_from: method "+method+" cannot") {
			t.Errorf("method %s: %v", method, err)
		}
	}
}

func TestAWrittenKeyTakesThePlaceOfTheAdapters(t *testing.T) {
	r := with(t, recipeOf(t, small), "method=adapter", "init_from=a", "bottleneck.bottleneck_size=8", "bottleneck.leave_out=[]")
	section := &job.Bottleneck{Architecture: "seq_bn", ReductionFactor: 2, LeaveOut: []int{1}}
	f := Facts{Adapter: Adapter{Tuning: &job.Tuning{Bottleneck: section}}}

	for _, text := range []string{jsonOf(t, r), string(savedText(r, resolved(t, r, f)))} {
		got := resolved(t, recipeOf(t, text), f).Bottleneck
		if got.BottleneckSize != 8 || got.ReductionFactor != 0 || len(got.LeaveOut) > 0 {
			t.Errorf("%s gives %+v", text, got)
		}
	}
}
