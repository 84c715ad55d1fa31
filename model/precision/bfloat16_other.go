//go:build !amd64

package precision

import "github.com/gomlx/compute/dtypes/bfloat16"

// toBFloat16Vectors converts nothing, because there is SIMD code only for amd64.
func toBFloat16Vectors([]bfloat16.BFloat16, []float32) int { return 0 }
