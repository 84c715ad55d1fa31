package decoder

import "carillon/nn"

const graniteDefaults = `"attention_bias": false, "embedding_multiplier": 1, "residual_multiplier": 1, "attention_multiplier": 1,
	"logits_scaling": 1`

// granite4 is a dense Granite 4. It shares its model_type with models that have Mamba layers and experts. Its
// config.json therefore contains unused Mamba and expert keys, and its feed-forward sublayer is named shared_mlp.
var granite4 = variant{
	defaults: `{` + graniteDefaults + `, "shared_intermediate_size": 1024, "num_local_experts": 8, "position_embedding_type": null}`,
	others: nn.Keys{
		Harmless: "mamba_* time_step_* num_experts_per_tok output_router_logits router_aux_loss_coef init_method",
		Neutral:  `normalization_function="rmsnorm"`,
	},
	modules: modules{
		nn.Gate | nn.Up: "shared_mlp.input_linear",
		nn.Down:         "shared_mlp.output_linear",
	},
	normalize:   normalizeGranite4,
	fusedGateUp: true,

	layerTypeInVersion4: graniteAttention,
}

// graniteAttention is Granite 4's name for full attention in transformers 4. Version 5 reads it too.
const graniteAttention = "attention"

// granite4Config holds the keys that only Granite 4 has.
type granite4Config struct {
	SharedIntermediateSize int    `json:"shared_intermediate_size"`
	PositionEmbeddingType  string `json:"position_embedding_type"`
}

// normalizeGranite4 refuses a model that is not dense, and translates its layer types and MLP width to the usual keys.
func normalizeGranite4(c *Config, check *nn.ConfigCheck) {
	// Without layer_types, transformers makes every layer a Mamba layer.
	hasMamba := c.LayerTypes == nil
	for i, layerType := range c.LayerTypes {
		switch layerType {
		case graniteAttention:
			c.LayerTypes[i] = nn.FullAttention
		case linearAttention:
			hasMamba = true
		}
	}

	check.Refuse(hasMamba, "layer_types gives the model Mamba layers, which are not supported; expected attention in every layer")
	check.Refuse(c.NumLocalExperts != 0, "num_local_experts is %d, but Granite 4's experts are not supported; expected 0",
		c.NumLocalExperts)
	check.Refuse(c.PositionEmbeddingType != "rope", "position_embedding_type is %q; expected rope", c.PositionEmbeddingType)
	check.Size("shared_intermediate_size", c.SharedIntermediateSize, 1, nn.MaxSize)

	// In Granite 4, intermediate_size is the width of the experts, so the MLP's width comes from a different key.
	c.IntermediateSize = c.SharedIntermediateSize
}
