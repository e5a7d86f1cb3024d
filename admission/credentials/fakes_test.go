package credentials

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// fakeTokens is a jwtAuthenticator that accepts one token.
type fakeTokens struct {
	token string
	grant *Grant
	calls int
	down  error
}

func (*fakeTokens) inspect(string) (Claim, string, error) { return Claim{}, "", ErrNoKeys }

func (f *fakeTokens) verify(token string, _ time.Time) (*Grant, error) {
	f.calls++
	if token != f.token {
		return nil, refuse(proxy.Unauthorized, "bad token")
	}
	return f.grant, nil
}
func (f *fakeTokens) run(ctx context.Context) { <-ctx.Done() }
func (f *fakeTokens) ready() error            { return f.down }

// fakeUsers is a passwordAuthenticator with the single user bob. It accepts any Digest header that does not contain
// "stale".
type fakeUsers struct{ header string }

func (f *fakeUsers) basic(_ context.Context, l basicLogin) (*Grant, error) {
	if l.name != "bob" || l.password != "secret" {
		return nil, refuse(proxy.Unauthorized, "bad password")
	}
	return &Grant{Subject: "bob"}, nil
}

func (f *fakeUsers) digest(v *proxy.Viewer, _ time.Time) (*Grant, error) {
	f.header = v.Authorization
	if strings.Contains(f.header, "stale") {
		return nil, &proxy.Refusal{Reason: proxy.Unauthorized, Challenges: []string{"Digest stale=true"}}
	}
	return &Grant{Subject: "bob"}, nil
}
func (f *fakeUsers) challenges(string, time.Time, netip.Addr) []string { return []string{"Digest x"} }
func (f *fakeUsers) has(name string) bool                              { return name == "bob" }
func (f *fakeUsers) run(ctx context.Context)                           { <-ctx.Done() }
func (f *fakeUsers) ready() error                                      { return nil }

func (f *fakeUsers) issueToken(_, _, _ string) string { return "" }
func (f *fakeUsers) token(context.Context, string, netip.Addr) (*Grant, error) {
	return nil, refuse(proxy.Unauthorized, "invalid user token")
}

// A fakeHook is a hookAuthenticator that always accepts bob. It accepts other viewers unless refusal is set.
type fakeHook struct {
	refusal  error
	requests []hookRequest
	down     error
}

func (f *fakeHook) query(_ context.Context, q hookRequest) (*Grant, error) {
	f.requests = append(f.requests, q)
	if q.User == "bob" && q.Password == "secret" || f.refusal == nil {
		return &Grant{Subject: "hooked"}, nil
	}
	return nil, f.refusal
}
func (f *fakeHook) checkVeto(context.Context, hookRequest, *Grant, []string) error { return nil }

func (f *fakeHook) alerts() []alert.Alert   { return nil }
func (f *fakeHook) run(ctx context.Context) { <-ctx.Done() }
func (f *fakeHook) ready() error            { return f.down }

func (*fakeTokens) alerts() []alert.Alert { return nil }
