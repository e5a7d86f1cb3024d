package credentials

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// The vectors are Openwall's for bcrypt. TestUsersBasic covers argon2id.
func TestPasswordHashes(t *testing.T) {
	f := func(hash, password string, want bool) {
		t.Helper()
		h, err := parsePasswordHash(hash)
		if err != nil {
			t.Fatal(err)
		}
		if got := h.matches(password); got != want {
			t.Errorf("%s matches %q: %v, want %v", hash, password, got, want)
		}
	}
	const uStar = "$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
	f("$2a"+uStar, "U*U", true)
	f("$2b"+uStar, "U*U", true)
	f("$2y"+uStar, "U*U", true)
	f("$2y"+uStar, "U*U*", false)
	f("$2a$05$CCCCCCCCCCCCCCCCCCCCC.7uG0VCzI2bS7j6ymqJi9CdcdxiRTWNy", "", true)
}

// A slowHash is a passwordHash whose checks block until end is closed.
type slowHash struct {
	began    chan struct{} // receives a value when a check starts
	end      chan struct{}
	password string
	now, max atomic.Int32 // current and peak number of concurrent checks
	all      atomic.Int32
}

func newSlowHash(password string) *slowHash {
	return &slowHash{began: make(chan struct{}, 1000), end: make(chan struct{}), password: password}
}

func (h *slowHash) matches(password string) bool {
	n := h.now.Add(1)
	defer h.now.Add(-1)
	for m := h.max.Load(); n > m && !h.max.CompareAndSwap(m, n); m = h.max.Load() {
	}
	h.all.Add(1)
	h.began <- struct{}{}
	<-h.end
	return password == h.password
}

func (h *slowHash) cost() int { return 1 }

// A verifyResult delivers the outcome of an asynchronous password check.
type verifyResult chan error

// verifyAsync starts a password check for user number n, from client address number n.
func verifyAsync(ctx context.Context, p *passwordVerifier, n int, password string, h passwordHash) verifyResult {
	return verifyAsyncAs(ctx, p, basicLogin{fmt.Sprint("name", n), password, proxytest.Addr(n).Addr()}, h)
}

func verifyAsyncAs(ctx context.Context, p *passwordVerifier, l basicLogin, h passwordHash) verifyResult {
	a := make(verifyResult, 1)
	go func() {
		correct, err := p.verify(ctx, l, h)
		if err == nil && !correct {
			err = refuse(proxy.Unauthorized, "")
		}
		a <- err
	}()
	return a
}

// queued returns the number of waiting checks, or -1 if the per-client counts do not add up to it.
func (h *passwordHashLimiter) queued() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, each := range h.byClient {
		n += each
	}
	if n != h.waiting || len(h.byClient) > h.waiting {
		return -1
	}
	return n
}

// Only a few hashes run at once. maxWaiting more are queued, and further ones are refused with Retry-After.
func TestPasswordQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPasswordVerifier(newPasswordHashLimiter(nil)), newSlowHash("sesame")
		slots := cap(p.limiter.slots)
		var in []verifyResult
		for n := range slots + maxWaiting {
			in = append(in, verifyAsync(t.Context(), p, n, "sesame", h))
			synctest.Wait()
		}
		r := proxy.Refused(<-verifyAsync(t.Context(), p, -1, "sesame", h))
		if r.Reason != proxy.TooFast || r.RetryAfter < time.Second || r.RetryAfter > 5*time.Second {
			t.Errorf("one too many: %v after %v", r, r.RetryAfter)
		}
		if correct, err := p.verify(t.Context(), basicLogin{name: "dee", password: "x"},
			htdigestHash{"", md5Hex("x")}); !correct || err != nil {
			t.Errorf("htdigest while all wait: %v, %v", correct, err)
		}
		close(h.end)
		for _, a := range in {
			if err := <-a; err != nil {
				t.Error(err)
			}
		}
		if got := int(h.max.Load()); got != slots {
			t.Errorf("%d at once, want %d", got, slots)
		}
		if n := p.limiter.queued(); n != 0 || len(p.limiter.slots) != 0 {
			t.Errorf("%d waiting and %d at work in the end", n, len(p.limiter.slots))
		}
	})
}

// A viewer that disconnects leaves the queue, and no check waits longer than maxWait.
func TestPasswordQueueTimeoutAndCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPasswordVerifier(newPasswordHashLimiter(nil)), newSlowHash("sesame")
		var first []verifyResult
		for n := range cap(p.limiter.slots) {
			first = append(first, verifyAsync(t.Context(), p, n, "sesame", h))
		}
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		gone := verifyAsync(ctx, p, 100, "sesame", h)
		synctest.Wait()
		same := verifyAsync(t.Context(), p, 100, "sesame", h) // coalesced with the check that is about to be canceled
		synctest.Wait()
		cancel()
		if r := proxy.Refused(<-gone); r.Reason != proxy.TooFast {
			t.Errorf("disconnected viewer: %v", r)
		}
		synctest.Wait()
		if n := p.limiter.queued(); n != 1 || len(same) != 0 {
			t.Errorf("%d waiting, want only the coalesced check", n)
		}
		begun := time.Now()
		if r := proxy.Refused(<-same); r.Reason != proxy.TooFast || time.Since(begun) != maxWait {
			t.Errorf("after %v: %v, want %v", time.Since(begun), r, maxWait)
		}
		ctx, cancel = context.WithCancel(t.Context())
		gone = verifyAsync(ctx, p, 101, "sesame", h)
		same = verifyAsync(t.Context(), p, 101, "sesame", h)
		synctest.Wait()
		cancel()
		<-gone
		close(h.end)
		if err := <-same; err != nil {
			t.Errorf("when there is a turn: %v", err)
		}
		for _, a := range first {
			if err := <-a; err != nil {
				t.Error(err)
			}
		}
	})
}

// 100 wrong passwords from one client do not block another client's login, because most are refused without hashing.
func TestPasswordQueuePerClientLimit(t *testing.T) {
	f := func(clients int, from func(n int) netip.Addr, waiting int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			p, h := newPasswordVerifier(newPasswordHashLimiter([]netip.Prefix{netip.MustParsePrefix("192.0.2.7/32")})),
				newSlowHash("sesame")
			wrong := make([]verifyResult, 100)
			for n := range wrong {
				wrong[n] = verifyAsyncAs(t.Context(), p, basicLogin{"ann", fmt.Sprint("guess", n), from(n)}, h)
				synctest.Wait()
			}
			if n := p.limiter.queued(); n != waiting {
				t.Errorf("%d clients: %d wait, want %d", clients, n, waiting)
			}
			ann := verifyAsyncAs(t.Context(), p, basicLogin{"ann", "sesame", netip.MustParseAddr("198.51.100.1")}, h)
			synctest.Wait()
			close(h.end)
			if err := <-ann; (err == nil) != (waiting < maxWaiting) {
				t.Errorf("%d clients: the right one: %v", clients, err)
			}
			busy := 0
			for _, a := range wrong {
				if r := proxy.Refused(<-a); r.Reason == proxy.TooFast && r.RetryAfter >= time.Second {
					busy++
				} else if r.Reason != proxy.Unauthorized {
					t.Error(r)
				}
			}
			if want := len(wrong) - cap(p.limiter.slots) - waiting; busy != want {
				t.Errorf("%d clients: %d were refused unseen, want %d", clients, busy, want)
			}
			if n := p.limiter.queued(); n != 0 {
				t.Errorf("%d wait in the end", n)
			}
		})
	}
	f(1, func(int) netip.Addr { return netip.MustParseAddr("192.0.2.1") }, maxWaitingPerClient)
	f(2, func(n int) netip.Addr { return proxytest.Addr(n % 2).Addr() }, 2*maxWaitingPerClient)
	f(1, func(n int) netip.Addr { return netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: byte(n)}) },
		maxWaitingPerClient)
	// a trusted proxy has no per-client limit
	f(1, func(int) netip.Addr { return netip.MustParseAddr("192.0.2.7") }, maxWaiting)
}

// A check that is coalesced with that of a throttled client is retried instead of being refused with it.
func TestPasswordSharedWithThrottledClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPasswordVerifier(newPasswordHashLimiter(nil)), newSlowHash("sesame")
		id := p.cacheKey("ann", "sesame")
		full := make(chan struct{})
		crowd := p.flight.DoChan(string(id[:]), func() (any, error) {
			<-full
			return false, clientQueueFullError{proxytest.Addr(1).Addr()}
		})
		mate := verifyAsyncAs(t.Context(), p, basicLogin{"ann", "sesame", proxytest.Addr(1).Addr()}, h)
		ann := verifyAsyncAs(t.Context(), p, basicLogin{"ann", "sesame", proxytest.Addr(2).Addr()}, h)
		synctest.Wait()
		close(full)
		<-crowd
		close(h.end)
		if err := <-ann; err != nil {
			t.Error(err)
		}
		if r := proxy.Refused(<-mate); r.Reason != proxy.TooFast {
			t.Errorf("throttled client: %v", r)
		}
	})
}

// A password in regular use is hashed once an hour. An unused one expires after correctPasswordTTL.
func TestPasswordCacheSlidingTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPasswordVerifier(newPasswordHashLimiter(nil))
		var hashes atomic.Int32
		f := func(want int32) {
			t.Helper()
			correct, err := p.verify(t.Context(), basicLogin{"ann", "sesame", proxytest.Addr(1).Addr()},
				countedHash{&hashes, "sesame", 1})
			if n := hashes.Load(); !correct || err != nil || n != want {
				t.Errorf("%v, %v after %d hashes, want %d", correct, err, n, want)
			}
		}
		f(1)
		for range maxPasswordTTL/time.Minute - 1 {
			time.Sleep(time.Minute)
			f(1)
		}
		time.Sleep(time.Minute - time.Nanosecond)
		f(1)
		time.Sleep(time.Nanosecond)
		f(2)
		time.Sleep(correctPasswordTTL)
		f(3)
	})
}

// A check returns when its viewer disconnects, but the hash still completes and its result is cached.
func TestPasswordResultIsCachedAfterCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPasswordVerifier(newPasswordHashLimiter(nil)), newSlowHash("sesame")
		ctx, cancel := context.WithCancel(t.Context())
		a := verifyAsync(ctx, p, 1, "sesame", h)
		<-h.began
		cancel()
		if r := proxy.Refused(<-a); r.Reason != proxy.TooFast {
			t.Error(r)
		}
		close(h.end)
		synctest.Wait()
		if err := <-verifyAsync(t.Context(), p, 1, "sesame", h); err != nil || h.all.Load() != 1 {
			t.Errorf("%v after %d hashes, want 1", err, h.all.Load())
		}
	})
}

// Concurrent checks of the same login compute one hash, whether the password is correct or not.
func TestPasswordChecksAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, password := range []string{"sesame", "wrong"} {
			p, h := newPasswordVerifier(newPasswordHashLimiter(nil)), newSlowHash("sesame")
			var all []verifyResult
			for range 500 {
				all = append(all, verifyAsync(t.Context(), p, 1, password, h))
			}
			synctest.Wait()
			close(h.end)
			for _, a := range all {
				if err := <-a; (err == nil) != (password == "sesame") {
					t.Errorf("%s: %v", password, err)
				}
			}
			if n := h.all.Load(); n != 1 {
				t.Errorf("%s: %d hashes, want 1", password, n)
			}
		}
	})
}

// This test mixes concurrent checks and cancellations for the race detector.
func TestPasswordBusyRace(t *testing.T) {
	p := newPasswordVerifier(newPasswordHashLimiter(nil))
	var hashes atomic.Int32
	var wg sync.WaitGroup
	for n := range 8 {
		wg.Go(func() {
			for i := range 300 {
				ctx, cancel := context.WithCancel(t.Context())
				if (n+i)%7 == 0 {
					cancel()
				}
				correct, err := p.verify(ctx, basicLogin{fmt.Sprint(i / 3), "sesame", proxytest.Addr(n).Addr()},
					countedHash{&hashes, "sesame", 1})
				if err == nil && !correct {
					t.Error("a right password is wrong")
				}
				cancel()
			}
		})
	}
	wg.Wait()
	if n := hashes.Load(); n > 100 {
		t.Errorf("%d hashes of 100 passwords", n)
	}
}

// Correct and wrong passwords are bounded separately, and expire.
func TestPasswordCacheIsBounded(t *testing.T) {
	k, now := newPasswordCache(), time.Unix(1e9, 0)
	id := func(n int) (id [32]byte) {
		binary.BigEndian.PutUint64(id[:], uint64(n))
		return id
	}
	k.add(id(-1), true, now)
	for n := range 3 * maxCachedPasswords {
		k.add(id(n), false, now)
	}
	if correct, ok := k.get(id(-1), now.Add(correctPasswordTTL-1)); !correct || !ok {
		t.Error("wrong passwords have pushed a right one out")
	}
	if _, ok := k.get(id(-1), now.Add(2*correctPasswordTTL-1)); ok {
		t.Error("cached for too long")
	}
	if n := k.len(); n != maxCachedPasswords+1 {
		t.Errorf("%d known", n)
	}
	last := id(3*maxCachedPasswords - 1)
	if correct, ok := k.get(last, now.Add(wrongPasswordTTL-1)); correct || !ok {
		t.Error("a wrong password is not cached")
	}
	if _, ok := k.get(last, now.Add(wrongPasswordTTL)); ok {
		t.Error("a wrong password is cached for too long")
	}
	for n := range 3 * maxCachedPasswords {
		k.add(id(n), true, now)
	}
	if n := k.len(); n != 2*maxCachedPasswords {
		t.Errorf("%d known", n)
	}
}

// Cache keys differ between logins, and between verifiers.
func TestPasswordCacheKey(t *testing.T) {
	p := newPasswordVerifier(nil)
	seen := map[[32]byte]bool{}
	for _, pair := range [][2]string{
		{"", ""}, {"a", "bc"}, {"ab", "c"}, {"abc", ""}, {"", "abc"}, {"a", "b"}, {"a", "b\x00"},
	} {
		for _, of := range []*passwordVerifier{p, newPasswordVerifier(nil)} {
			id := of.cacheKey(pair[0], pair[1])
			if seen[id] {
				t.Errorf("%q has the id of another", pair)
			}
			seen[id] = true
		}
	}
	if id := p.cacheKey("a", "b"); !seen[id] {
		t.Error("an id changes")
	}
}
