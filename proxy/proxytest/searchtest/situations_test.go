package searchtest

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// situations are the trials that a short run must have, because a fault shows only in them. Unlike chosen seeds, they
// remain when the model draws more.
var situations = []func(x *trial) bool{
	// A verdict must expire, without and with the option credential.
	func(x *trial) bool { return x.hasExpiringToken() && x.declared == nil },
	func(x *trial) bool { return x.hasExpiringToken() && x.declared != nil },
	// A session must not be shared.
	func(x *trial) bool { return x.isPlainCache() && x.policy.Check == noCheck && x.policy.Sessions == srs },
	// A public live stream must be both current and shielded.
	func(x *trial) bool { return x.isPublicLive() && x.policy.HasBalancerCookie && x.policy.IsEncrypted },
	// Viewers must leave a frozen origin, with their segments.
	func(x *trial) bool { return x.hasFrozenEncoder() && x.mode == proxied && x.policy.BustsCaches },
	func(x *trial) bool { return x.hasFrozenEncoder() && x.mode == filled && x.policy.HasBreaks },
	// A search must find the stream, and stay within its budgets.
	func(x *trial) bool { return x.isPlainCache() && x.policy.Origins == 16 && x.policy.Holders == 1 },
	// A password must not give a live playlist the origin's max-age.
	func(x *trial) bool {
		p := x.policy
		isStored := x.mode == filled && x.declared == nil && strings.Contains(p.CacheControl, "must-revalidate")
		return isStored && p.IsLive && p.Check == byPassword && p.Sessions == srs && !p.OnManifests
	},
}

// drawTrial returns the trial of a seed. Each of the first seeds draws until it has one of the situations.
func drawTrial(t *testing.T, seed uint64) *trial {
	r := rand.New(rand.NewPCG(seed, 1))
	for {
		x := newTrial(t, r)
		if seed >= uint64(len(situations)) {
			x.policy.drawLayout(rand.New(rand.NewPCG(seed, 2)))
			return x
		}
		if situations[seed](x) {
			return x
		}
	}
}

func (x *trial) isHealthyCache() bool {
	return x.mode == filled && x.policy.FailsFor == 0 && x.policy.CacheControl == "max-age=600"
}

func (x *trial) isPlainCache() bool { return x.isHealthyCache() && x.declared == nil }

func (x *trial) isPublicLive() bool {
	return x.isPlainCache() && x.policy.isPublic() && x.policy.IsLive
}

func (x *trial) hasFrozenEncoder() bool {
	return x.policy.isPublic() && x.policy.Failure == "frozen" && x.policy.HasOwnEncoders
}

// hasExpiringToken reports whether a viewer's token expires during a film that another viewer keeps in the cache.
func (x *trial) hasExpiringToken() bool {
	p := x.policy
	isFilm := !p.IsLive && !p.HasPreview && p.Sessions == noSessions
	isProtected := p.Check == byKey && p.OnSegments && isFilm
	isAhead := func(a account) bool { return a.Secret != "" && a.Joins == 0 && a.ValidUntil == time.Hour }
	expires := func(a account) bool {
		isAccepted := a.Secret != "" && a.Joins < a.ValidUntil
		return isAccepted && a.Joins > 0 && a.ValidUntil < verdictTTL
	}
	hasViewers := slices.ContainsFunc(x.accounts, isAhead) && slices.ContainsFunc(x.accounts, expires)
	return x.isHealthyCache() && isProtected && hasViewers
}

// These trials are too rare for a short run. Those with an outage also run without it.
func TestRareTrials(t *testing.T) {
	for name, change := range map[string]func(x *trial, p *policy){
		"cluster with sessions": func(x *trial, p *policy) {
			x.edges, x.declared, x.accounts = 3, []string{"id"}, x.accounts[:2]
			p.Sessions, p.Failure = go2rtc, "503"
		},
		"cluster with dated folders": func(x *trial, p *policy) {
			x.edges, p.layout, p.Failure = 3, datedLayout, "503"
		},
		"cluster with a cookie": func(x *trial, p *policy) {
			x.edges, p.layout, p.HasBalancerCookie = 3, nestedLayout, true
		},
		"cookie above the playlist": func(_ *trial, p *policy) { p.layout, p.HasBalancerCookie = aboveLayout, true },
		"segments before their playlist": func(_ *trial, p *policy) {
			p.layout, p.IsLive, p.CacheControl, p.FailsEverywhere = aboveLayout, false, "no-store", true
			p.Failure, p.FailsAt, p.HasOwnEncoders = "503", 25*time.Second, false
		},
		"denial by 404": func(x *trial, p *policy) {
			x.mode, p.Check, p.OnManifests, p.Denial, p.Failure = proxied, byCookie, true, "404", "down"
			for i := range x.accounts[1:] {
				a := &x.accounts[i]
				a.Secret, a.ValidUntil, a.Joins = fmt.Sprint("secret-", i), time.Hour, time.Duration(i+1)*time.Second/4
			}
		},
		"return to a rendition": func(x *trial, p *policy) {
			x.mode, p.layout, p.Failure, p.FailsAt = proxied, nestedLayout, "503", 37*time.Second
		},
		"new rendition at a failing holder": func(_ *trial, p *policy) {
			p.layout, p.IsLive, p.HasBalancerCookie, p.Origins, p.Holders = nestedDASH, false, true, 2, 1
			p.Failure, p.FailsAt, p.Delay = "500", 25*time.Second, 100*time.Millisecond
		},
	} {
		for _, outage := range []time.Duration{0, 20 * time.Second} {
			x := newPublicTrial(outage)
			change(x, &x.policy)
			if outage > 0 && x.policy.Failure == "" {
				continue
			}
			t.Run(fmt.Sprint(name, "/", outage), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					x.t = t
					x.run()
				})
			})
		}
	}
}

// newPublicTrial returns a cached live stream whose origins have their own encoders. Its first viewer joins late.
func newPublicTrial(outage time.Duration) *trial {
	x := &trial{mode: filled, edges: 1, policy: policy{
		layout: plainLayout, Check: noCheck, CacheControl: "max-age=600", AppCacheControl: "private", IsLive: true,
		Origins: 4, Holders: 4, HasOwnEncoders: true, FailsAt: 17 * time.Second, FailsFor: outage,
	}}
	for n := range byte(7) {
		x.accounts = append(x.accounts, account{Addr: netip.AddrFrom4([4]byte{198, 51, 100, n + 1}), IsBrowser: true})
	}
	x.accounts[0].Joins = 40 * time.Second
	return x
}
