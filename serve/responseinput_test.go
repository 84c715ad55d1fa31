package serve

import (
	"encoding/json"
	"testing"

	"carillon/predict"
)

func TestAResponsesOutputIsAValidInput(t *testing.T) {
	var reply predict.Reply
	reply.Text = "42"
	reply.Reasoning = "6 times 7"

	output, err := json.Marshal(new(responseFormatter).response(&reply)["output"])
	if err != nil {
		t.Fatal(err)
	}

	var input responseInput
	if err := json.Unmarshal(output, &input); err != nil {
		t.Fatal(err)
	}
	if len(input) != 1 || input[0].Content != "42" {
		t.Errorf("%s is read as %+v", output, input)
	}
}
