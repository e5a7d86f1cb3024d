package admission

import (
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/proxytest"
)

func TestOnlyTheRecordHasTheCauseOfARefusal(t *testing.T) {
	users := filepath.Join(t.TempDir(), "users")
	writeFile(t, users, userLine("ann", "right"))
	g := newTestGate(t, "-admission.users", users, "-admission.deny", proxytest.Addr(2).Addr().String())
	f := func(client int, authorization, want string) {
		t.Helper()
		v := proxytest.NewViewer("http", "/live/a.m3u8", client)
		v.Authorization = authorization
		rec := outcome.NewRecord(v)
		rec.Refusal = proxy.Refused(g.Check(t.Context(), v))
		line := string(rec.AppendJSON(nil))
		if !strings.Contains(line, `"detail":"`+want+`"`) || strings.Contains(line, "s3cret") {
			t.Errorf("%s\nwant %q, and no secret", line, want)
		}
		w := httptest.NewRecorder()
		rec.Refusal.WriteHTTP(w)
		if _, phrase := rec.Refusal.HTTP(); w.Body.String() != phrase+"\n" {
			t.Errorf("the viewer got %q", w.Body)
		}
	}
	f(1, "", "no credentials")
	f(1, "Basic YW5uOnMzY3JldA==", "wrong user name or password") // ann:s3cret
	f(1, "Digest s3cret", "malformed digest")
	f(2, "", "address is in -admission.deny")
}
