package proxy_test

import (
	"context"
	"testing"

	"weir/proxy"
)

func TestNotificationsCoalesce(t *testing.T) {
	c := make(chan struct{}, 1)
	proxy.Notify(c)
	proxy.Notify(c)
	proxy.Notify(nil)
	if !proxy.Wait(t.Context(), c) {
		t.Error("Wait missed the notification")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if proxy.Wait(ctx, c) {
		t.Error("Wait received a second notification")
	}
}

func TestIsClosed(t *testing.T) {
	c := make(chan struct{})
	if proxy.IsClosed(c) || proxy.IsClosed(nil) {
		t.Error("an open or nil channel counts as closed")
	}
	close(c)
	if !proxy.IsClosed(c) {
		t.Error("a closed channel counts as open")
	}
}
