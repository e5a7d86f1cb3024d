package cli

import (
	"log"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// A message from net/http becomes one short, rate-limited log line without the origin's bytes.
func TestStandardLogIsRedirected(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	std := log.New(newStdLogWriter(zap.New(core)), "", 0)
	f := func(text, want string) {
		t.Helper()
		std.Print(text)
		all := logs.TakeAll()
		if len(all) != 1 || all[0].ContextMap()["said"] != want {
			t.Errorf("%q is logged as %+v, want %q", text, all, want)
		}
	}
	f("Unsolicited response received on idle HTTP channel starting with \"HTTP/1.1 200 OK\\r\\nSet-Cookie: "+
		"secret\"; err=<nil>",
		"Unsolicited response received on idle HTTP channel starting with")
	f("two\nlines", "two lines")
	f(strings.Repeat("x", 1000), strings.Repeat("x", maxMessageLength))
	for range 1000 {
		std.Print("again")
	}
	if n := logs.Len(); n > 20 {
		t.Errorf("%d of 1000 lines at once", n)
	}
}
