package topicio

// LimitKeys lowers the bound on the keys of one partition.
func (x *KeyIndex) LimitKeys(n int) { x.keysMax = n }
