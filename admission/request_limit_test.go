package admission

import (
	"net/netip"
	"testing"
	"time"

	"weir/admission/addresses"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/httprule"
)

func limitOf(t *testing.T, rule string) *httprule.Limit {
	var rules httprule.Set
	proxytest.Must(t, rules.Set(rule))
	return rules.LimitOf("/a")
}

func TestRequestLimit(t *testing.T) {
	f := func(options string, wantBurst int, wantWait time.Duration) {
		t.Helper()
		l, limit, now := newRequestLimiter(), limitOf(t, "/#"+options), time.Now()
		take := func(addr string) time.Duration {
			return l.take(requestBucketKey{client: addresses.Client(netip.MustParseAddr(addr)), limit: *limit}, now)
		}
		burst := 0
		for take("2001:db8::1") == 0 {
			burst++
		}
		if wait := take("2001:db8::2"); burst != wantBurst || wait != wantWait || take("192.0.2.1") != 0 {
			t.Errorf("%s: a burst of %d, and a wait of %v", options, burst, wait)
		}
		if now = now.Add(wantWait); take("2001:db8::1") != 0 {
			t.Errorf("%s: refused after the wait", options)
		}
	}
	f("rate=10/s", 10, 100*time.Millisecond)
	f("rate=010/s,burst=50", 50, 100*time.Millisecond)
	f("burst=1,rate=30/m", 1, 2*time.Second)
}

func TestRequestBucketsAreBounded(t *testing.T) {
	l, limit := newRequestLimiter(), limitOf(t, "/#rate=1/h")
	for n := range 2 * maxRequestBuckets {
		client := netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
		l.take(requestBucketKey{client: client, limit: *limit}, time.Now())
	}
	if n := l.buckets.Len(); n > maxRequestBuckets {
		t.Errorf("%d buckets", n)
	}
}
