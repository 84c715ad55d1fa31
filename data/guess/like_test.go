package guess

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
)

func TestTestDataKeepsItsOwnRoles(t *testing.T) {
	turn := func(role string) ordered.Object {
		return ordered.Object{{Key: "role", Value: role}, {Key: "content", Value: "a"}}
	}
	all := []records.Record{{Fields: map[string]any{"messages": []any{turn("user"), turn("agent")}}}}
	own := job.Dataset{Roles: map[string][]string{"assistant": {"agent"}}}

	r, err := Read(own, all, Options{Like: &job.Dataset{Type: schema.TypeMessages}})
	if err != nil {
		t.Fatal(err)
	}
	if x, err := r.Schema.Example(all[0]); err != nil || x.Messages[1].Role != "assistant" {
		t.Errorf("messages %v, error %v", x.Messages, err)
	}
}

// Test data is read like the training data, and a resumed job reads it by the keys that this gave.
func TestSavedKeysReadRecordsInTheSameWay(t *testing.T) {
	for _, tt := range []struct {
		trained, other string
		inputs         []string
	}{
		{"prompt,completion\na,b\n", "prompt,completion\nc,d\n", []string{"prompt"}},
		{"instruction,input,output\na,b,c\n", "instruction,input,output\nd,e,f\n", []string{"instruction", "input"}},
		{"instruction,output\na,b\n", "instruction,input,output\nd,e,f\n", []string{"instruction", "input"}},
		{"prompt,chosen,rejected\na,b,c\n", "prompt,chosen,rejected\nd,e,f\n", []string{"prompt"}},
	} {
		trained, err := Read(job.Dataset{}, recordsOf(t, "a.csv", tt.trained), Options{})
		if err != nil {
			t.Fatal(err)
		}
		like := trained.Schema.Dataset(job.Dataset{})
		other := recordsOf(t, "b.csv", tt.other)

		read := func(d job.Dataset, o Options) (job.Dataset, schema.Example) {
			r, err := Read(d, other, o)
			if err != nil {
				t.Fatal(err)
			}
			x, err := r.Schema.Example(other[0])
			if err != nil {
				t.Fatal(err)
			}
			return r.Dataset, x
		}
		_, want := read(job.Dataset{}, Options{})
		saved, first := read(job.Dataset{}, Options{Like: &like})
		_, resumed := read(saved, Options{})

		if !reflect.DeepEqual(saved.Input, tt.inputs) {
			t.Errorf("%q: input %q, want %q", tt.other, saved.Input, tt.inputs)
		}
		if !reflect.DeepEqual(first, want) || !reflect.DeepEqual(resumed, want) {
			t.Errorf("%q: first %+v, resumed %+v; want %+v", tt.other, first, resumed, want)
		}
	}
}

func TestSendersDoNotReplaceMissingLabels(t *testing.T) {
	trained := job.Dataset{Type: schema.TypeClassification, Input: []string{"body"}, Output: "category"}
	unlabeled := recordsOf(t, "new.csv", csvOf("id,from,body", 60, func(i int) string {
		return fmt.Sprintf("%d,user%d@example.com,this is what the mail number %d says", i, i%3, i)
	}))

	if _, err := Read(job.Dataset{}, unlabeled, Options{Like: &trained, RecordType: trained.Type}); !errors.Is(err, ErrNoLabels) {
		t.Errorf("got %v, want ErrNoLabels", err)
	}
}
