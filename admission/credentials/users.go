package credentials

import (
	"context"
	"fmt"
	"hash/maphash"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"weir/admission/reload"
	"weir/proxy"
)

// users knows names and passwords from a file, for Basic (RFC 7617) and Digest
// (RFC 2617: players of RTSP know no newer one). A nil *users is not configured.
type userStore struct {
	realm  string
	file   *reload.File[*userList]
	nonces nonceIssuer
	seed   maphash.Seed // of this process: what strangers are compared with is the same in all readings
}

// newUsers reads the file, and starts nothing; changed is called after the file
// was read anew. Without a file it returns nil.
func newUserStore(o *Options, changed func(), log *zap.Logger) (*userStore, error) {
	if o.Users == "" {
		return nil, nil
	}
	queue := newHashQueue(o.Trusted) // one for all readings: they share the CPUs
	queue.log = log
	parse := func(text []byte) (*userList, error) { return parseUsers(text, o.Realm, o.Classes, queue) }
	f, err := reload.Open("admission.users", o.Users, parse, log)
	if err != nil {
		return nil, err
	}
	f.Changed = changed
	return &userStore{realm: o.Realm, file: f, nonces: newNonceIssuer(), seed: maphash.MakeSeed()}, nil
}

// run reads the file again when it changes, until ctx is done.
func (u *userStore) run(ctx context.Context) {
	if u != nil {
		u.file.Watch(ctx)
	}
}

// ready tells of a file that cannot be read any more.
func (u *userStore) ready() error { return u.file.Ready() }

// basic verifies a name and a password, which may wait for others. What a wrong
// password costs says nothing of whether its name is there: see strangers. Errors
// are *proxy.Refusal: Unauthorized, or TooFast if there are too many to verify.
func (u *userStore) basic(ctx context.Context, l basicLogin) (*Grant, error) {
	if len(l.name) > maxUserName || len(l.password) > maxPassword {
		return nil, refuse(proxy.Unauthorized, "name or password too long")
	}
	list := u.file.Get()
	entry, hash := list.byName[l.name], list.decoy(maphash.String(u.seed, l.name))
	if entry != nil {
		hash = entry.hash
	}
	correct, err := list.passwords.verify(ctx, l, hash)
	if err != nil {
		return nil, err
	}
	if !correct || entry == nil {
		return nil, refuse(proxy.Unauthorized, "wrong name or password")
	}
	return entry.grant, nil
}

// has reports whether a name is in the file now.
func (u *userStore) has(name string) bool { return u.file.Get().byName[name] != nil }

// challenges are the values of WWW-Authenticate for a viewer who has shown
// nothing, the best first. Digest is offered only if all users can use it: ffmpeg
// and GStreamer choose it wherever it is, and do not go back to Basic when it
// fails. Over RTSP it is without qop and algorithm, which old players do not know.
func (u *userStore) challenges(protocol string, now time.Time, addr netip.Addr) []string {
	return u.query(protocol, now, addr, "")
}

// ask is challenges with more behind that of Digest.
func (u *userStore) query(protocol string, now time.Time, addr netip.Addr, more string) []string {
	basic := fmt.Sprintf(`Basic realm="%s"`, u.realm)
	if protocol == "http" {
		basic += `, charset="UTF-8"`
	}
	if !u.file.Get().allDigest {
		return []string{basic}
	}
	digest := fmt.Sprintf(`Digest realm="%s", nonce="%s"`, u.realm, u.nonces.issue(now, addr))
	if protocol == "http" {
		digest += `, qop="auth", algorithm=MD5`
	}
	return []string{digest + more, basic}
}
