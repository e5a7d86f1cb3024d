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
	ctx := context.Background()
	if isLongLived && p.Served != nil {
		ctx = WithStopper(ctx, p.Served)
	}
	p.Viewer.IsTrial = true
	defer func() { p.Viewer.IsTrial = false }()
	return g.Admit(ctx, p.Viewer)
}
