package front

import (
	"flag"
	"net/http"

	"weir/proxy"
	"weir/proxy/httprule"
	"weir/proxy/optional"
	"weir/proxy/outcome"
)

// Change applies -rule from a validated flag set.
func (f *Front) Change(fs *flag.FlagSet) { f.rules.Store(httprule.Of(fs)) }

// A refusalWriter applies the rules to a response that the front writes itself, with one call of WriteHeader.
type refusalWriter struct {
	http.ResponseWriter
	rules   httprule.Editor
	outcome *outcome.Record
}

var _ optional.RefusalRecorder[*proxy.Refusal] = refusalWriter{}

// RecordRefusal implements [optional.RefusalRecorder].
func (w refusalWriter) RecordRefusal(r *proxy.Refusal) { w.outcome.Refusal = r }

// WriteHeader implements [http.ResponseWriter].
func (w refusalWriter) WriteHeader(code int) {
	if code == http.StatusMethodNotAllowed && !w.rules.Rules.Allows(http.MethodPost) {
		w.Header().Set("Allow", httprule.ReadMethods)
	}
	w.outcome.Status = code
	w.outcome.Trace.SetID(w.Header())
	w.rules.Edit(code, w.Header())
	w.ResponseWriter.WriteHeader(code)
}

// Write implements [io.Writer].
func (w refusalWriter) Write(b []byte) (int, error) {
	n, err := w.ResponseWriter.Write(b)
	w.outcome.Bytes += int64(n)
	return n, err
}

var errReadOnly = &proxy.Refusal{Reason: proxy.ReadOnly, Detail: "this path is read-only"}
