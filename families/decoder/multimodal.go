package decoder

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"carillon/nn"
)

// Multimodal is a checkpoint that has a decoder beside models for images or sound. Only the decoder runs.
type Multimodal struct {
	Text string // the decoder's model_type, unless text_config has one
	Tied bool   // the default of tie_word_embeddings
}

// TextRoot is the module of the decoder.
const TextRoot = "model.language_model"

// towerKeys lists the config.json keys that describe the vision and audio towers, or repeat a value of text_config.
var towerKeys = nn.Keys{Harmless: `text_config mtp_* vision_* audio_* mm_tokens_per_image image_seq_length multimodal_projector_bias
	projector_hidden_act spatial_merge_size language_model_only ignore_index hidden_size vocab_size`}

var towers = nn.UnusedTensors{
	Names:  regexp.MustCompile(`^(visual|(vision|audio)_\w+|embed_(vision|audio)|multi_modal_projector)\.`),
	Reason: "a model for images or sound",
	Kept:   true,
}

// ParseConfig reads config.json. The parameters keep the names that transformers gives them in the whole multimodal
// model, below TextRoot.
func (w Multimodal) ParseConfig(data []byte) (Model, error) {
	fields := nn.FieldsOf(json.RawMessage(data))
	text := nn.FieldsOf(fields["text_config"])
	if text == nil {
		return Model{}, errors.New("text_config is missing; expected the configuration of the text model")
	}
	if text["model_type"] == nil {
		text["model_type"] = json.RawMessage(strconv.Quote(w.Text))
	}

	// Keys that describe the head, such as architectures and tie_word_embeddings, are at the top level of config.json.
	// The decoder is built from text_config alone, so copy them there.
	const tie = "tie_word_embeddings"
	outer := nn.FieldsOf(nn.Head{})
	outer[tie] = json.RawMessage(strconv.FormatBool(w.Tied || string(text[tie]) == "true"))

	var check nn.ConfigCheck
	check.Keys(fields, outer, towerKeys)
	for key, defaultValue := range outer {
		text[key] = defaultValue
		if fields[key] != nil {
			text[key] = fields[key]
		}
	}

	m, err := parseFields(text, TextRoot)
	if err != nil {
		return m, fmt.Errorf("text_config: %w", err)
	}

	m.Multimodal = true
	m.MayUntie = true
	m.Unused = append(slices.Clone(m.Unused), towers)
	return m, check.Err()
}
