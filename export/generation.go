package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/internal/bounded"
	"carillon/model"
	"carillon/nn"
)

// An export decodes as Carillon has scored it: greedily, and without penalties. transformers and vLLM would otherwise apply the
// settings of the base model.

const (
	generationFile = "generation_config.json"
	endOfTextKey   = "eos_token_id" // in generation_config.json, or else in config.json
)

// decodingKeys are the keys of transformers' GenerationConfig that change which token is chosen. Old models have them in config.json.
var decodingKeys = strings.Fields(`do_sample temperature top_k top_p top_h min_p typical_p epsilon_cutoff eta_cutoff
	num_beams num_beam_groups diversity_penalty length_penalty early_stopping penalty_alpha dola_layers guidance_scale
	repetition_penalty encoder_repetition_penalty presence_penalty frequency_penalty exponential_decay_length_penalty
	no_repeat_ngram_size encoder_no_repeat_ngram_size min_length min_new_tokens
	bad_words_ids force_words_ids sequence_bias suppress_tokens begin_suppress_tokens forced_bos_token_id forced_eos_token_id`)

// DecodingNote tells the user which decoding settings of the model in baseDir an export leaves out. It is "" if there are none.
func DecodingNote(baseDir string) string {
	generation, _ := readGeneration(baseDir) // The export reports an invalid file.

	var settings []string
	for _, key := range decodingKeys {
		value := string(generation[key])
		if !emptyValues[value] && !slices.Contains([]string{"0", "0.0", "1", "1.0"}, value) {
			settings = append(settings, fmt.Sprintf("%s %.40s", key, value))
		}
	}
	if settings == nil {
		return ""
	}
	return "the exported model lacks the base model's " + strings.Join(settings, ", ") +
		", so that transformers decodes it greedily, as it is scored; vLLM needs temperature 0 for that"
}

// readGeneration returns the settings with which transformers generates text with the model in dir.
func readGeneration(dir string) (nn.Fields, error) {
	path := filepath.Join(dir, generationFile)
	text, err := bounded.ReadFile(path, bounded.Config)
	if errors.Is(err, os.ErrNotExist) {
		config, err := readConfig(dir)
		maps.DeleteFunc(config, func(key string, _ json.RawMessage) bool {
			return !slices.Contains(decodingKeys, key) && !slices.Contains(tokenKeys, key)
		})
		return config, err
	}
	if err != nil {
		return nil, err
	}

	var generation nn.Fields
	if err := json.Unmarshal(text, &generation); err != nil || generation == nil {
		return nil, errors.Join(fmt.Errorf("%s is not a JSON object", path), err)
	}
	return generation, nil
}

// tokenKeys are the keys of config.json that generation needs. transformers ignores them there once generation_config.json exists.
var tokenKeys = []string{"bos_token_id", endOfTextKey, "pad_token_id", "decoder_start_token_id"}

// writeGeneration writes generation_config.json of the model in dir, which must have its tokenizer and its chat template.
func writeGeneration(dir string) error {
	before, err := readGeneration(dir)
	if err != nil {
		return err
	}

	generation := maps.Clone(before)
	for _, key := range decodingKeys {
		delete(generation, key)
	}

	// A base model stops only at its end-of-text token, so it would keep generating after the assistant's reply.
	stops := parseTokenIDs(generation[endOfTextKey])
	if end, ok := endOfTurn(dir); ok && !slices.Contains(stops, end) {
		generation[endOfTextKey], _ = json.Marshal(append(stops, end))
	}

	if string(generation.JSON()) == string(before.JSON()) {
		return nil
	}

	// With this mark, transformers 4 would take the settings of config.json again.
	delete(generation, "_from_model_config")
	return writeConfig(filepath.Join(dir, generationFile), generation)
}

// endOfTurn returns the token that ends an answer in the chat template of the model in dir. A job cannot have used a tokenizer or a
// template that fails to open, so there is no such token then.
func endOfTurn(dir string) (id int32, ok bool) {
	tok, err := model.OpenTokenizer(dir)
	if err != nil || tok.ChatTemplate() == "" {
		return 0, false
	}

	template, err := chat.Open("", tok)
	if err != nil {
		return 0, false
	}
	return template.EndOfTurn()
}

// parseTokenIDs decodes a value that is either a list of token IDs or a single one.
func parseTokenIDs(value json.RawMessage) []int32 {
	var ids []int32
	if json.Unmarshal(value, &ids) == nil {
		return ids
	}

	var one *int32
	if json.Unmarshal(value, &one) == nil && one != nil {
		return []int32{*one}
	}
	return ids
}
