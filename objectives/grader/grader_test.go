package grader

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/job"
)

func grade(g job.Grader, record string, completions ...string) ([]Grade, error) {
	var answers []Answer
	for _, text := range completions {
		answers = append(answers, Answer{Completion: text, Ended: text != "cut", Record: []byte(record)})
	}
	return Set{Graders: []job.Grader{g}, AllowPrograms: true}.Grade(answers, nil)
}

func script(text string) job.Grader {
	return job.Grader{Type: job.ProgramGrader, Program: "#!/bin/sh\n" + text}
}

func TestGraders(t *testing.T) {
	tested := map[string]bool{}
	for _, tt := range []struct {
		grader                  job.Grader
		reference, right, wrong string
	}{
		{job.Grader{Type: "exact"}, `"Paris"`, " Paris\n", "paris"},
		{job.Grader{Type: "exact", IgnoreCase: true}, `["Rome", "Paris"]`, "paris", "Paris."},
		{job.Grader{Type: "exact", Pattern: "<a>(.*)</a>"}, `true`, "so <a>true</a>", "true"},
		{job.Grader{Type: "exact", Pattern: `\d*`}, `2`, "1, no: 2.", "2, no: 1."},
		{job.Grader{Type: "contains"}, `"bell"`, "a bell rings", "a ball"},
		{job.Grader{Type: "last_number"}, `1200`, "3 x 400 = 1,200.00.", "1200 or 3"},
		{job.Grader{Type: "last_number"}, `"so #### -3"`, "it is -3", "5-3"},
		{job.Grader{Type: "last_number"}, `10`, "010", "ten"},
		{job.Grader{Type: "regex", Pattern: `^\d+$`}, `null`, "12", "12 bells"},
		{job.Grader{Type: "json"}, `null`, ` {"a": 1}`, "12"},
		{job.Grader{Type: "ended"}, `null`, "whole", "cut"},
		{job.Grader{Type: "f1"}, `"the old bell"`, "Old bell!", "a tower"},
		{job.Grader{Type: "rouge"}, `"old bell"`, "old bell", "a tower"},
		{script(`while read -r x; do case $x in *ding*7*) echo 1;; *) echo 0;; esac; done`), `7`, "ding", "dong"},
	} {
		tested[tt.grader.Type] = true
		tt.grader.Weight = new(0.5)
		got, err := grade(tt.grader, `{"answer": `+tt.reference+`}`, tt.right, tt.wrong)
		if want := []Grade{{0.5, []float64{1}}, {0, []float64{0}}}; err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: %v, %v; want %v", tt, got, err, want)
		}
	}

	if len(tested) != len(job.GraderTypes) {
		t.Errorf("tested %v, want all of %v", tested, job.GraderTypes)
	}
}

func TestAFailureIsNeverAScore(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for want, g := range map[string]job.Grader{
		"exit status 3: key=.":   script(`echo 0; echo 0; echo "key=$AWS_SECRET_ACCESS_KEY." >&2; exit 3`),
		"1 scores for 2 answers": script("echo 1"),
		"printed more than":      script("yes 1"),
		`is "NaN"`:               script("echo 1; echo NaN"),
		"must be deterministic":  script("echo 1; echo 2"),
		`"label" is missing`:     {Type: "exact", Field: "label"},
		`"answer" is "many"`:     {Type: "last_number"},
	} {
		got, err := grade(g, `{"answer": "many"}`, "a", "b")
		if got != nil || !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, %v; want an error with %s", got, err, want)
		}
	}
}

func TestAProgramThatHangsIsEnded(t *testing.T) {
	defer func(old time.Duration) { programTimeout = old }(programTimeout)
	programTimeout = time.Millisecond
	if _, err := grade(script("tail -f /dev/null"), `{}`, "a"); err == nil || !strings.Contains(err.Error(), "has not ended") {
		t.Errorf("error %v, want a timeout", err)
	}
}

func TestAProgramEndsWithItsCaller(t *testing.T) {
	if fifo := os.Getenv("GRADER_FIFO"); fifo != "" {
		t.Fatal(grade(script("exec >"+fifo+"; tail -f /dev/null & kill -9 $PPID; wait"), `{}`, "a"))
	}

	dir := t.TempDir()
	fifo := filepath.Join(dir, "fifo")
	caller := exec.Command(os.Args[0], "-test.run="+t.Name())
	caller.Env = append(os.Environ(), "GRADER_FIFO="+fifo, "TMPDIR="+dir)
	if err := errors.Join(syscall.Mkfifo(fifo, 0o600), caller.Start()); err != nil {
		t.Fatal(err)
	}
	defer caller.Wait()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// cat ends when the last process that writes to the FIFO has ended.
	if err := exec.CommandContext(ctx, "cat", fifo).Run(); err != nil {
		t.Errorf("the program or its child still runs: %v", err)
	}
}

func TestLastNumberRefusesAnExpression(t *testing.T) {
	for text, ok := range map[string]bool{
		`x/2`: false, `\frac{x}{2}`: false, `\sqrt{2}`: false, `3^2`: false, `1e9999`: false, `\boxed{2}`: true, `4/2 = 2.`: true,
	} {
		if _, err := grade(job.Grader{Type: "last_number"}, fmt.Sprintf(`{"answer": %q}`, text), "2"); (err == nil) != ok {
			t.Errorf("%s: error %v", text, err)
		}
	}
}

func TestLastNumberReadsTheWholeValue(t *testing.T) {
	for want, texts := range map[string][]string{
		"1/2":   {"It is 1/2.", ".5", "$.50", "0,5", `\boxed{\dfrac{1}{2}}`, `\frac12`, "½", "1 / 2"},
		"-3/2":  {"-1 1/2", `-1\frac{1}{2}`, `\frac{-3}{2}`, "−1½"},
		"-5":    {"-$5", "$-5", `-\$5`, "−5", "是-５"},
		"5":     {"so...5", "No.5", "3-5", "٥", "5 m²", "$5/hour", `5^\circ`, "4, 5"},
		"70000": {`\boxed{70{,}000}`, `70\,000`, `70,\!000`, "70.000,00", "It is 70 000.", "70 000,0"},
		"9:30":  {"at 9:30"},
		"4/2":   {"4/2"},
		"1/0":   {"1/0"},
		"":      {"five", "3^2", "3²", "√2", `2\pi`, `\frac{2}{x}`, "1e9999"},
		"1/200": {"5e-3", "It is 0.5E-02."},
		"100":   {"1e+2", "in 2020 100", "0.5 100", "Q1 100"},
	} {
		for _, text := range texts {
			if got := lastNumber(text); got != want {
				t.Errorf("%s: %q, want %q", text, got, want)
			}
		}
	}
}

func TestSelfTest(t *testing.T) {
	for _, tt := range []struct {
		grader           job.Grader
		references, want string
	}{
		{job.Grader{Type: "rouge"}, "да|+", `1 of 2 references as their own answers (line 2: "+" gets 0)`},
		{job.Grader{Type: "exact", Pattern: `\d+`}, "5|-5", `"-5" gets 0`},
		{job.Grader{Type: "exact", Pattern: "<a>(.*)</a>"}, "5|-5", ""},
		{job.Grader{Type: "f1"}, "A|B", ""},
		{job.Grader{Type: "contains"}, "spam|not spam", `the answer "not spam" for the reference "spam"`},
		{job.Grader{Type: "contains"}, "good|bad|good|bad", "a list of all 2"},
		{job.Grader{Type: "contains"}, "Rome|Paris", ""},
	} {
		var records []Record
		for i, reference := range strings.Split(tt.references, "|") {
			records = append(records, Record{From: fmt.Sprint("line ", i+1), Columns: fmt.Appendf(nil, `{"answer": %q}`, reference)})
		}

		warnings, err := SelfTest(tt.grader, records)
		got := strings.Join(warnings, "\n")
		if err != nil || !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: %q, %v", tt, got, err)
		}
	}
}

func TestProgramsNeedPermission(t *testing.T) {
	trace := filepath.Join(t.TempDir(), "trace")
	_, err := Set{Graders: []job.Grader{script("touch " + trace)}}.Grade(nil, nil)
	if _, missing := os.Stat(trace); !errors.Is(err, ErrNotAllowed) || missing == nil {
		t.Errorf("error %v, and the program's file: %v; want both", err, missing)
	}
}

func FuzzGrade(f *testing.F) {
	f.Add(`{"answer": ["1,000"]}`, "-1000.0\n2")
	f.Fuzz(func(t *testing.T, record, text string) {
		for name := range comparisons {
			if got, err := grade(job.Grader{Type: name}, record, text); err == nil && !(got[0].Reward >= 0 && got[0].Reward <= 1) {
				t.Errorf("%s: reward %v", name, got[0].Reward)
			}
		}
		if scores, err := parseScores(text, 2); err == nil && math.IsNaN(scores[0]-scores[1]) {
			t.Errorf("scores %v", scores)
		}
	})
}

func TestReasoningInTheTextIsNotGraded(t *testing.T) {
	for _, tt := range []struct {
		grader            job.Grader
		answer, reference string
		want              float64
	}{
		{job.Grader{Type: "exact"}, "<think>3?</think> 4", "4", 1},
		{job.Grader{Type: "exact"}, "4", "<think>3?</think>4", 1},
		{job.Grader{Type: "contains"}, "<think>3, 4 or 5</think>5", "4", 0},
		{job.Grader{Type: "last_number"}, "<think>perhaps 4", "4", 0},
		{job.Grader{Type: "regex", Pattern: `^<think>.+<\/think>`}, "<think>3?</think>4", "4", 1},
	} {
		got, err := grade(tt.grader, fmt.Sprintf(`{"answer": %q}`, tt.reference), tt.answer)
		if err != nil || got[0].Reward != tt.want {
			t.Errorf("%s of %q for %q: %v, %v; want %v", tt.grader.Type, tt.answer, tt.reference, got, err, tt.want)
		}
	}
}

func TestReferencesOfMathDatasets(t *testing.T) {
	for _, tt := range []struct{ grader, reference, right, wrong string }{
		{"last_number", `"- 31"`, "-31", "31"},
		{"last_number", `"x = - \\frac { 3 } { 2 }"`, "-1.5", "2"},
		{"last_number", `"2/6"`, "1/3", "4/12"},
		{"last_number", `"2*3 = <<2*3=6>>6 m"`, "6", "3"},
		{"last_number", `"<answer>6</answer>"`, "6", "3"},
		{"exact", `43.0`, "43", "430"},
	} {
		got, err := grade(job.Grader{Type: tt.grader}, `{"answer": `+tt.reference+`}`, tt.right, tt.wrong)
		if err != nil || got[0].Reward != 1 || got[1].Reward != 0 {
			t.Errorf("%s: %v, %v", tt.reference, got, err)
		}
	}

	for _, formula := range []string{
		`x \ge - 1`, "x^2-4x=0", "$1,-1$", `[2,+\infty)`, `2\sqrt{3}-1`,
		`\sqrt { 5 }`, "x ^ { 2 }", "5 : 1", "x < - 2", "$1+2i$", "$1-i$", "$(1,3)$", "(1, 3)", "$10-4 n$",
	} {
		if _, err := grade(job.Grader{Type: "last_number"}, fmt.Sprintf(`{"answer": %q}`, formula), "2"); err == nil {
			t.Errorf("%s is accepted as a number", formula)
		}
	}
}
