package load

// Deprecated: Use [Report.Err].
func (r *Report) Verdict() error { return r.Err() }
