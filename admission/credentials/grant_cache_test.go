package credentials

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestGrantCacheExpiry(t *testing.T) {
	f := func(until time.Time, age time.Duration, want bool) {
		t.Helper()
		table, id, g := newGrantCache(), credentialHash(kindToken, "x"), &Grant{Until: until}
		_, epoch := table.get(id, signedAt)
		table.add(id, g, signedAt, epoch)
		got, _ := table.get(id, signedAt.Add(age))
		if (got == g) != want || got == nil && table.len() != 0 {
			t.Errorf("good until %v, after %v: %v and %d left, want %v", until, age, got, table.len(), want)
		}
	}
	f(time.Time{}, 0, true)
	f(time.Time{}, 5*time.Minute-1, true)
	f(time.Time{}, 5*time.Minute, false)
	f(signedAt.Add(time.Minute), time.Minute-1, true)
	f(signedAt.Add(time.Minute), time.Minute, false)
	f(signedAt.Add(time.Hour), 5*time.Minute, false)
}

func TestCredentialHash(t *testing.T) {
	if credentialHash(kindToken, "x") == credentialHash(kindCertificate, "x") ||
		credentialHash(kindToken, "x") == credentialHash(kindToken, "x\x00") {
		t.Error("different credentials are one")
	}
	long := strings.Repeat("x", maxToken)
	if credentialHash(kindToken, long) == credentialHash(kindToken, long[1:]+"y") {
		t.Error("a token of 4 KiB is not hashed to its end")
	}
}

func TestGrantCacheIsBounded(t *testing.T) {
	table := newGrantCache()
	for i := range 2 * maxCachedGrants {
		table.add(credentialHash(kindToken, fmt.Sprint(i)), &Grant{}, signedAt, 0)
	}
	if table.len() != maxCachedGrants {
		t.Errorf("%d cached, want %d", table.len(), maxCachedGrants)
	}
	if g, _ := table.get(credentialHash(kindToken, fmt.Sprint(2*maxCachedGrants-1)), signedAt); g == nil {
		t.Error("the last one is not cached")
	}
}

// A grant that was being verified while the cache was cleared is not cached, because its key may have been revoked.
func TestGrantCacheClear(t *testing.T) {
	table, id := newGrantCache(), credentialHash(kindToken, "x")
	_, epoch := table.get(id, signedAt)
	table.clear()
	table.add(id, &Grant{}, signedAt, epoch)
	if table.len() != 0 {
		t.Error("cached a grant from before clear")
	}
	_, epoch = table.get(id, signedAt)
	table.add(id, &Grant{}, signedAt, epoch)
	if table.len() != 1 {
		t.Error("did not cache a grant from after clear")
	}
}

func TestGrantCacheConcurrency(t *testing.T) {
	table := newGrantCache()
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := range 500 {
				id := credentialHash(kindToken, fmt.Sprint(i))
				g, epoch := table.get(id, signedAt)
				if g == nil {
					table.add(id, &Grant{Max: i}, signedAt, epoch)
				} else if g.Max != i {
					t.Errorf("%d is %d", i, g.Max)
				}
				if i == 250 && w == 0 {
					table.clear()
				}
			}
		})
	}
	wg.Wait()
}

func BenchmarkGrantCacheGet(b *testing.B) {
	table, token := newGrantCache(), signedToken(b, Claim{Path: "/vod/movie"})
	table.add(credentialHash(kindToken, token), &Grant{}, signedAt, 0)
	b.ReportAllocs()
	for b.Loop() {
		if g, _ := table.get(credentialHash(kindToken, token), signedAt); g == nil {
			b.Fatal("not cached")
		}
	}
}
