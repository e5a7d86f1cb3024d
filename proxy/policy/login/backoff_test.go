package login

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errRejected = errors.New("401")

func channel(n int, isBackground bool) Attempt {
	return Attempt{
		Server: "nvr:554", User: url.UserPassword("admin", "x"), Resource: fmt.Sprint("/", n),
		IsBackground: isBackground,
	}
}

// A recorder counts the logins to its channels, and accepts those from firstAllowed on.
type recorder struct {
	*Backoff
	firstAllowed       int
	accepted, rejected atomic.Int64
}

// logIn tries one channel, and reports whether that succeeded.
func (r *recorder) logIn(t *testing.T, n int, isBackground bool) bool {
	a := channel(n, isBackground)
	end, err := r.Await(t.Context(), a)
	if err != nil {
		return false
	}
	<-time.After(50 * time.Millisecond)
	defer end(false)
	if n < r.firstAllowed {
		r.rejected.Add(1)
		r.Reject(a, errRejected)
		return false
	}
	r.accepted.Add(1)
	r.Accept(a)
	return true
}

// pull tries 16 channels at once, channel 0 first, each every 5 s until it succeeds or d has passed.
func (r *recorder) pull(t *testing.T, isBackground bool, d time.Duration) {
	var wg sync.WaitGroup
	until := time.Now().Add(d)
	for n := range 16 {
		wg.Go(func() {
			for time.Now().Before(until) && !r.logIn(t, n, isBackground) {
				<-time.After(5 * time.Second)
			}
		})
		synctest.Wait()
	}
	wg.Wait()
}

func TestChannelsOfOneAccount(t *testing.T) {
	f := func(what string, firstAllowed int, isBackground bool, d time.Duration, rejected, accepted int64) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{Backoff: NewBackoff(), firstAllowed: firstAllowed}
			r.pull(t, isBackground, d)
			if r.rejected.Load() != rejected || r.accepted.Load() != accepted {
				t.Errorf("%s: %d rejected and %d accepted, want %d and %d", what, r.rejected.Load(), r.accepted.Load(),
					rejected, accepted)
			}
		})
	}
	f("wrong password", 16, true, 9*time.Second, 1, 0)
	f("wrong password for an hour", 16, true, time.Hour, 16, 0)
	f("wrong password with viewers", 16, false, 9*time.Second, viewerRejections, 0)
	f("forbidden channel with viewers", 1, false, time.Second, 1, 15)
	f("forbidden channel", 1, true, 16*time.Second, 2, 15)
}

func TestIdentity(t *testing.T) { synctest.Test(t, testIdentity) }

func testIdentity(t *testing.T) {
	b := NewBackoff()
	b.Reject(channel(1, true), errRejected)
	f := func(what string, want error, change func(*Attempt)) {
		t.Helper()
		a := channel(2, true)
		change(&a)
		if err := b.Check(a); err != want {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	f("another channel", errRejected, func(*Attempt) {})
	f("another password", nil, func(a *Attempt) { a.User = url.UserPassword("admin", "y") })
	f("another server", nil, func(a *Attempt) { a.Server = "nvr:8554" })
	b.Reject(Attempt{Server: "nvr:554", Resource: "/1"}, errRejected)
	f("no credentials", nil, func(a *Attempt) { a.User = nil })
}

func TestSilentChannelHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, start := NewBackoff(), time.Now()
		for n := range 2 {
			end, err := b.Await(t.Context(), channel(n, false))
			if err != nil {
				t.Fatal(err)
			}
			defer end(false)
		}
		if d := time.Since(start); d != turnTimeout {
			t.Errorf("waited for %v, want %v", d, turnTimeout)
		}
	})
}

func TestRejectionsAreBounded(t *testing.T) {
	b := NewBackoff()
	for n := range maxEntries + 1 {
		b.Reject(Attempt{User: url.User(strconv.Itoa(n))}, errRejected)
	}
	if b.resources.Len() != maxEntries || b.accounts.Len() != maxEntries {
		t.Errorf("%d resources and %d accounts, want %d", b.resources.Len(), b.accounts.Len(), maxEntries)
	}
}
