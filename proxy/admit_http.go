package proxy

import (
	"context"
	"net/http"
)

// AdmitHTTP reserves a slot for an HTTP request, in any mode. The caller closes the ticket when the response ends. If
// admission fails, AdmitHTTP writes the error response and returns the refusal.
func AdmitHTTP(g Admitter, w http.ResponseWriter, r *http.Request) (t Ticket, refused *Refusal) {
	t, err := g.Admit(r.Context(), ViewerFrom(r.Context()))
	if err != nil {
		refused = Refused(err)
		// A browser follows only a redirect that passes its CORS check. Scripts cannot read it, so any site may.
		if site := r.Header.Get("Origin"); site != "" && refused.Reason == Redirected {
			w.Header().Set("Access-Control-Allow-Origin", site)
			w.Header().Set("Access-Control-Allow-Credentials", "true")
		}
		refused.WriteHTTP(w)
		return nil, refused
	}
	return t, nil
}

// AdmitFast is like AdmitHTTP, for a request that is served without net/http. isLongLived means that the response may
// last so long that the Admitter must be able to end it. If admission fails, AdmitFast writes nothing: the request then
// goes through net/http, where AdmitHTTP sends the error.
func AdmitFast(g Admitter, p *FastRequest, isLongLived bool) (Ticket, error) {
	ctx := trialContext
	if isLongLived && p.Served != nil {
		ctx = WithStopper(ctx, p.Served)
	}
	return g.Admit(ctx, p.Viewer)
}

// trialAdmitKey is the context key that IsTrialAdmit checks.
type trialAdmitKey struct{}

var trialContext = context.WithValue(context.Background(), trialAdmitKey{}, true)

// IsTrialAdmit reports whether ctx comes from AdmitFast, whose refusals are not sent to the client. Such a refusal must
// not be counted, because Admit is called again for the same request on the regular path.
func IsTrialAdmit(ctx context.Context) bool { return ctx.Value(trialAdmitKey{}) != nil }
