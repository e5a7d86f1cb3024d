package proxy

import (
	"context"
	"net/http"
)

// AdmitHTTP takes a place for the viewer of a request over HTTP, whichever rung answers it. The ticket is to be
// closed when the answer has ended. A viewer without a place has been answered already, and refused says why.
func AdmitHTTP(g Admitter, w http.ResponseWriter, r *http.Request) (t Ticket, refused *Refusal) {
	t, err := g.Admit(r.Context(), ViewerFrom(r.Context()))
	if err != nil {
		refused = Refused(err)
		refused.WriteHTTP(w)
		return nil, refused
	}
	return t, nil
}

// AdmitPlain is AdmitHTTP for a Hit; lasts says that its answer may take so long that the gate must be able to end it.
// A viewer without a place is not told: their request goes the usual way, where AdmitHTTP says why.
func AdmitFast(g Admitter, p *FastRequest, isLongLived bool) (Ticket, error) {
	ctx := trialContext
	if isLongLived && p.Served != nil {
		ctx = WithStopper(ctx, p.Served)
	}
	return g.Admit(ctx, p.Viewer)
}

type trialKey struct{}

var trialContext = context.WithValue(context.Background(), trialKey{}, true)

// IsUntold reports whether a refusal of Admit reaches nobody, by its context: the same request is going to ask again,
// and counts then.
func IsTrialAdmit(ctx context.Context) bool { return ctx.Value(trialKey{}) != nil }
