package proxy_test

import (
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestRecoverLogsCountsAndAborts(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeRelay)
	var cause error
	func() {
		defer proxy.Recover(panics.Log, proxy.ScopeRelay, func(err error) { cause = err })
		panic("index out of range")
	}()
	panics.Expect("TestRecoverLogsCountsAndAborts")
	if cause == nil || !strings.Contains(cause.Error(), "index out of range") {
		t.Errorf("aborted with %v, want the panic's value", cause)
	}
}

func TestRecoverDoesNotAbortWithoutPanic(t *testing.T) {
	defer proxy.Recover(nil, proxy.ScopeRelay, func(err error) { t.Errorf("aborted with %v", err) })
}
