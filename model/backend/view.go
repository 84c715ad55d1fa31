package backend

// ViewAlignment is the alignment, in bytes, that View needs: the size of XLA's widest vectors.
const ViewAlignment = 64
