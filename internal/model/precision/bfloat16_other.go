//go:build !amd64

package precision

import "github.com/gomlx/compute/dtypes/bfloat16"

// Other processors have no vector code, so the plain loop does all the work.
func toBFloat16Vectors([]bfloat16.BFloat16, []float32) int { return 0 }
