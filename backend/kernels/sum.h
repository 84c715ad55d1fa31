// The sum along an axis, for any instruction set. The compiler vectorizes these loops, and may not reorder them.

enum { PARTIAL_SUMS = 16, SUMS_AT_ONCE = 256 };

// add_row returns the sum of k floats that follow each other.
INLINE float add_row(const float *x, long k) {
	double s[PARTIAL_SUMS] = {0};
	for (; k >= PARTIAL_SUMS; k -= PARTIAL_SUMS, x += PARTIAL_SUMS) {
		_Pragma("GCC unroll 1")
		for (int j = 0; j < PARTIAL_SUMS; j++) {
			s[j] += x[j];
		}
	}
	for (int j = 0; j < k; j++) {
		s[j] += x[j];
	}

	for (int j = 1; j < PARTIAL_SUMS; j++) {
		s[0] += s[j];
	}
	return s[0];
}

// add_columns sums up n <= SUMS_AT_ONCE columns of k rows.
INLINE void add_columns(float *y, const float *x, long k, long stride, long n) {
	double s[SUMS_AT_ONCE] = {0};
	for (; k > 0; k--, x += stride) {
		for (long j = 0; j < n; j++) {
			s[j] += x[j];
		}
	}

	for (long j = 0; j < n; j++) {
		y[j] = s[j];
	}
}

// add_up computes all elements of y.
TARGET static void add_up(const sum *s) {
	for (long i = 0; i < s->outer; i++) {
		const float *x = s->x + i * s->k * s->inner;
		if (s->inner == 1) {
			s->y[i] = add_row(x, s->k);
		} else {
			for (long j = 0; j < s->inner; j += SUMS_AT_ONCE) {
				add_columns(s->y + i * s->inner + j, x + j, s->k, s->inner, least(SUMS_AT_ONCE, s->inner - j));
			}
		}
	}
}
