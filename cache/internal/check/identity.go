package check

import (
	"crypto/rand"
	"encoding/binary"
	"net/netip"
	"strconv"
	"strings"

	"github.com/minio/highwayhash"

	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// A hashKey keeps clients from choosing requests whose hashes collide. Unlike a seed of hash/maphash, it can be handed
// to another process.
type hashKey [highwayhash.Size]byte

func newHashKey() (k hashKey) {
	rand.Read(k[:]) // it never fails
	return k
}

func (k *hashKey) sum(fields ...string) uint64 {
	b := make([]byte, 0, 512)
	for _, field := range fields {
		b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
	}
	return highwayhash.Sum64(b, k[:])
}

// A Viewer is the hash of an Identity.
type Viewer uint64

// An Identity is what an origin may judge a viewer by.
type Identity struct {
	Addr  netip.Addr
	Query string // the parameters that are not in the cache key

	Authorization, Cookie, Origin, Referer, UserAgent string
	Custom                                            httprule.CustomHeaders
}

// ViewerOf returns the hash of id. Tracking parameters and cookies do not count, since they change during playback.
func (v *Verdicts) ViewerOf(id *Identity) Viewer {
	var fixed [24]byte
	*(*[16]byte)(fixed[:]) = id.Addr.As16()
	binary.LittleEndian.PutUint64(fixed[16:], uint64(id.Custom))
	return Viewer(v.key.sum(string(fixed[:]), tracking.Strip(id.Query), id.Authorization, withoutTracking(id.Cookie),
		id.Origin, id.Referer, id.UserAgent))
}

var tracking = httprule.Tracking.Filter()

// changingCookies also has those that a load balancer or a CDN in front renews during playback.
var changingCookies = append(httprule.Tracking.Filter(), proxy.ParseQueryFilter("AWSALB*,__cf_bm,__cflb", "")...)

func withoutTracking(cookies string) string {
	if !strings.Contains(cookies, "_") && !strings.Contains(cookies, "AWSALB") { // the common case
		return cookies
	}
	var kept strings.Builder
	for cookie := range strings.SplitSeq(cookies, ";") {
		cookie = strings.TrimSpace(cookie)
		if !changingCookies.Has(cookie) {
			kept.WriteString(cookie)
			kept.WriteString("; ")
		}
	}
	return strings.TrimSuffix(kept.String(), "; ")
}

// A Scope is the hash of what a verdict covers. It is 0 for nothing.
type Scope uint64

// FileScope returns the scope of one version of the file with a key ID.
func (v *Verdicts) FileScope(id, version string) Scope { return Scope(v.key.sum("file", id, version)) }

// FolderScope returns the scope of the segments in a folder that no known manifest lists.
func (v *Verdicts) FolderScope(folder string) Scope { return Scope(v.key.sum("folder", folder)) }

// WithQuery returns the part of s that is requested with a keyed query.
func (v *Verdicts) WithQuery(s Scope, query string) Scope {
	if query == "" || s == 0 {
		return s
	}
	return Scope(v.key.sum("query", strconv.FormatUint(uint64(s), 16), query))
}
