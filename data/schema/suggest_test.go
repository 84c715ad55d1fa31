package schema

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/hub"
	"carillon/job"
)

func TestSuggest(t *testing.T) {
	mails := "date,from,body,category\n" + strings.Repeat("1 May,ann,My parcel has not arrived yet.,delivery\n2 May,bob,I cannot log in any more.,account\n3 May,eve,Where is it?,delivery\n", 10)
	for _, tt := range []struct {
		name, text string
		given      job.Dataset
		want       job.Dataset
	}{
		{"mails.csv", mails, job.Dataset{}, job.Dataset{Type: TypeClassification, FieldText: "body", FieldLabel: "category"}},
		{"mails.csv", mails, job.Dataset{FieldLabel: "from"}, job.Dataset{Type: TypeClassification, FieldText: "body", FieldLabel: "from"}},
		{"tickets.csv", "subject,body,answer,type,queue,priority\n" + strings.Repeat("Help,It is broken.,We are sorry to hear that. Please send it back to us.,incident,billing,low\nHi,I paid.,Thank you.,request,sales,high\nHello,Where?,There.,request,,low\nHello,When?,Now.,change,returns,high\n", 10), job.Dataset{}, job.Dataset{Type: TypeClassification, FieldText: "body", FieldLabel: "queue"}},
		{"titles.csv", "Body,Answer,Queue\n" + strings.Repeat("I paid.,Thank you very much for that.,sales\nWhere?,It is on its way to you.,returns\n", 10), job.Dataset{}, job.Dataset{Type: TypeClassification, FieldText: "Body", FieldLabel: "Queue"}},
		{"usual.csv", "text,label\ngood,1\nbad,0\n", job.Dataset{}, job.Dataset{Type: TypeClassification}},
		{"prices.csv", "name,price\na house,1.5\na car,2.5\n", job.Dataset{FieldLabel: "price"}, job.Dataset{Type: TypeRegression, FieldText: "name", FieldLabel: "price"}},
		{"chats.jsonl", `{"messages": [{"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Hello"}]}`, job.Dataset{}, job.Dataset{Type: TypeMessages}},
	} {
		path := filepath.Join(t.TempDir(), tt.name)
		if err := os.WriteFile(path, []byte(tt.text), 0o644); err != nil {
			t.Fatal(err)
		}
		tt.given.Path = path
		got, others, err := Suggest(t.Context(), hub.New(io.Discard), tt.given)
		if err != nil || got.Type != tt.want.Type || got.FieldText != tt.want.FieldText || got.FieldLabel != tt.want.FieldLabel {
			t.Errorf("%s: others %q, type %q, text %q, label %q, %v; want %q, %q, %q", tt.name, others, got.Type, got.FieldText, got.FieldLabel, err, tt.want.Type, tt.want.FieldText, tt.want.FieldLabel)
		}
	}
	path := filepath.Join(t.TempDir(), "ids.csv")
	if err := os.WriteFile(path, []byte("id,name\n1,a\n2,b\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Suggest(t.Context(), hub.New(io.Discard), job.Dataset{Path: path}); err == nil || !strings.Contains(err.Error(), `"id", "name"`) {
		t.Errorf("without labels: %v", err)
	}
}
