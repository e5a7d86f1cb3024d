package front

import (
	"flag"
	"net/http"

	"weir/proxy"
	"weir/proxy/httprule"
)

// Change applies -rule from a validated flag set.
func (f *Front) Change(fs *flag.FlagSet) { f.rules.Store(httprule.Of(fs)) }

// A refusalWriter applies the rules to a response that the front writes itself, with one call of WriteHeader.
type refusalWriter struct {
	http.ResponseWriter
	rules httprule.Editor
}

// WriteHeader implements [http.ResponseWriter].
func (w refusalWriter) WriteHeader(code int) {
	if code == http.StatusMethodNotAllowed && !w.rules.Rules.Allows(http.MethodPost) {
		w.Header().Set("Allow", httprule.ReadMethods)
	}
	w.rules.Edit(code, w.Header())
	w.ResponseWriter.WriteHeader(code)
}

var errReadOnly = &proxy.Refusal{Reason: proxy.ReadOnly, Detail: "this path is read-only"}
