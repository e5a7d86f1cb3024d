package credentials

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Valid credentials with an unknown class are accepted, and logged at most once a minute.
func TestUnknownClass(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	at := time.Unix(1e9, 0)
	c := &Authenticator{
		tokenParams: []string{"token"}, keepHeader: &proxy.ConsumedCredentials{}, cache: newGrantCache(),
		class: &unknownClassLogger{classes: []string{"gold", "bronze"}, log: zap.New(core)},
	}
	f := func(class string, after time.Duration, want int) {
		t.Helper()
		c.jwt = &fakeTokens{token: "a.b.c", grant: &Grant{class: class}}
		c.cache.clear()
		v := proxytest.NewViewer("http", "/a", 1)
		v.Query = "token=a.b.c"
		if err := c.Check(t.Context(), v, at.Add(after)); err != nil || v.Class != class {
			t.Errorf("%s: class %q, %v", class, v.Class, err)
		}
		if n := logs.Len(); n != want {
			t.Errorf("%q after %v: %d lines in the log, want %d", class, after, n, want)
		}
	}
	f("", 0, 0)
	f("gold", 0, 0)
	f("Gold", 0, 1)
	f("Gold", classWarnInterval-1, 1)
	f("silver", classWarnInterval-1, 1)
	f(strings.Repeat("s", 4000), classWarnInterval, 2)
	line := logs.All()[1].ContextMap()
	if class, _ := line["class"].(string); len(class) != maxLoggedClass || line["lowest"] != "bronze" {
		t.Errorf("log has %v", line)
	}
	c.class.classes = nil // without configured classes, every name is accepted
	f("silver", time.Hour, 2)
}
