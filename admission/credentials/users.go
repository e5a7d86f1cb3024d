package credentials

import (
	"context"
	"fmt"
	"hash/maphash"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"weir/admission/internal/reload"
	"weir/proxy"
)

// A userStore verifies Basic (RFC 7617) and Digest credentials against the users file. Digest follows RFC 2617, because
// RTSP players support nothing newer.
type userStore struct {
	realm  string
	file   *reload.File[*usersFileVersion]
	nonces nonceIssuer
	seed   maphash.Seed // picks the decoy hash for an unknown name; stable across reloads
}

// newUserStore reads the users file, or returns nil if none is configured. changed is called after each reload.
func newUserStore(o *Options, changed func(), log *zap.Logger) (*userStore, error) {
	if o.Users == "" {
		return nil, nil
	}
	queue := newPasswordHashLimiter(o.Trusted) // shared by all versions of the file
	queue.log = log
	parse := func(text []byte) (*usersFileVersion, error) {
		v, err := parseUsers(text, o.Realm, o.Classes, queue)
		if err == nil && v.starLines != nil {
			log.Warn("-admission.users: * is not a wildcard in a path, and matches only itself; name the folder, as "+
				"in path=/live/", zap.Ints("lines", v.starLines[:min(len(v.starLines), 10)]))
		}
		return v, err
	}
	f, err := reload.Open("admission.users", o.Users, parse, log)
	if err != nil {
		return nil, err
	}
	f.Changed = changed
	return &userStore{realm: o.Realm, file: f, nonces: newNonceIssuer(), seed: maphash.MakeSeed()}, nil
}

// run reloads the users file when it changes, until ctx is done.
func (u *userStore) run(ctx context.Context) {
	if u != nil {
		u.file.Watch(ctx)
	}
}

// ready returns proxy.DegradedError if the users file cannot be reloaded.
func (u *userStore) ready() error { return u.file.Ready() }

// basic verifies a user name and password, possibly after waiting in the hash queue. Its timing does not reveal whether
// the user exists; see usersFileVersion.decoy. It returns Unauthorized, or TooFast if the queue is full.
func (u *userStore) basic(ctx context.Context, l basicLogin) (*Grant, error) {
	if len(l.name) > maxUserName || len(l.password) > maxPassword {
		return nil, refuse(proxy.Unauthorized, "user name or password is too long")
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
		return nil, refuse(proxy.Unauthorized, "wrong user name or password")
	}
	return entry.grant, nil
}

// has reports whether the users file currently lists name.
func (u *userStore) has(name string) bool { return u.file.Get().byName[name] != nil }

// challenges returns the WWW-Authenticate values, strongest first. Digest is offered only if every user supports it,
// because ffmpeg and GStreamer always choose it and do not fall back to Basic. For RTSP it omits qop and algorithm,
// which old players do not understand.
func (u *userStore) challenges(protocol string, now time.Time, addr netip.Addr) []string {
	return u.challengesWith(protocol, now, addr, "")
}

// challengesWith returns the WWW-Authenticate values as challenges does, with the text more appended to the Digest
// challenge.
func (u *userStore) challengesWith(protocol string, now time.Time, addr netip.Addr, more string) []string {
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
