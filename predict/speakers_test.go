package predict

import (
	"testing"

	"carillon/data/records"
	"carillon/job"
)

func TestConversationsMayHaveTheTrainingDatasNamesOrTheUsualOnes(t *testing.T) {
	trained := job.Dataset{FieldRole: "speaker", FieldContent: "utterance", Roles: map[string][]string{"assistant": {"system"}}}
	r := Reader{Input: job.InputFormat{Dataset: &trained}}

	for record, wantMessages := range map[string]int{
		`{"messages":[{"speaker":"user","utterance":"Hi"},{"speaker":"system","utterance":"Hello"}]}`: 1, // without the answer
		`{"messages":[{"role":"system","content":"Be brief."},{"role":"user","content":"Hi"}]}`:       2,
	} {
		fields, err := records.ParseObject([]byte(record))
		if err != nil {
			t.Fatal(err)
		}

		inputs, err := r.Inputs([]records.Record{{Fields: fields}}, job.Dataset{})
		if err != nil || inputs[0].Text != "Hi" || len(inputs[0].Conversation.Messages) != wantMessages {
			t.Errorf("%s: inputs %+v, error %v", record, inputs, err)
		}
	}
}
