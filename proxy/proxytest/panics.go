package proxytest

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
)

// A PanicWatcher verifies that an injected panic is logged and counted.
type PanicWatcher struct {
	Log *zap.Logger // for the code under test

	t      testing.TB
	scope  proxy.PanicScope
	logged *observer.ObservedLogs
	before float64
}

// WatchPanics starts to watch for recovered panics in scope.
func WatchPanics(t testing.TB, scope proxy.PanicScope) *PanicWatcher {
	core, logged := observer.New(zap.ErrorLevel)
	w := &PanicWatcher{Log: zap.New(core), t: t, scope: scope, logged: logged}
	w.before = w.count()
	return w
}

// Expect waits for a log entry whose stack contains function, and checks that the panic was counted.
func (w *PanicWatcher) Expect(function string) {
	w.t.Helper()
	WaitFor(w.t, "a logged panic in "+function, func() bool {
		for _, e := range w.logged.FilterField(zap.String("scope", string(w.scope))).All() {
			if stack, _ := e.ContextMap()["stack"].(string); strings.Contains(stack, function) {
				return true
			}
		}
		return false
	})
	if w.count() <= w.before {
		w.t.Errorf("the panic was not counted in scope %q", w.scope)
	}
}

func (w *PanicWatcher) count() float64 {
	registry := prometheus.NewRegistry()
	registry.MustRegister(proxy.PanicMetrics())
	families, err := registry.Gather()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, m := range families[0].GetMetric() {
		if m.GetLabel()[0].GetValue() == string(w.scope) {
			return m.GetCounter().GetValue()
		}
	}
	return 0
}
