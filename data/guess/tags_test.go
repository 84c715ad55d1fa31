package guess

import (
	"fmt"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

func TestFormsOfLabels(t *testing.T) {
	const sentence = "Ask Mira about order %d,"
	for _, tt := range []struct {
		header string
		lines  []string
		want   string
	}{
		{"sentence,word_labels", []string{sentence + `"O,B-PER,O,O,O"`, "Call number %d,O|O|B-NUM"}, "token_cls sentence -> word_labels"},
		{"text,labels", []string{sentence + "O B-PER O O O"}, "token_cls text -> labels"},
		{
			"id,word,tag", []string{"%d,Ask,O", "%d,Mira,B-PER"},
			`column "tag" has the labels of named entities, but each record has only one`,
		},
		{"text,label", []string{sentence + `"[[4, 8, ""PER""]]"`}, `column "label" has the starts and ends`},
		{"text,a,b,c", []string{sentence + "1,,", sentence + ",1,", sentence + ",,1"}, "multi_label text -> a,b,c"},
		{"text,a,b,c", []string{sentence + "1,0,1", sentence + "0,1,0", sentence + "-1,-1,-1"}, "multi_label text -> a,b,c"},
		{"text,a,b,c", []string{sentence + "1,0,-1", sentence + "0,-1,1", sentence + "-1,1,0"}, "ask"},
	} {
		all := recordsOf(t, "t.csv", csvOf(tt.header, 30, func(i int) string { return fmt.Sprintf(tt.lines[i%len(tt.lines)], i) }))
		if got := summary(Read(job.Dataset{}, all, Options{Base: tasks.Encoder})); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%q: %s, want %s", tt.lines, got, tt.want)
		}
	}
}
