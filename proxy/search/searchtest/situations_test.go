package searchtest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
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
		if seed >= uint64(len(situations)) || situations[seed](x) {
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
