package credentials

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"weir/proxy"
	"weir/proxy/sys/textfile"
)

// maxUserName is the maximum length of a user name in bytes.
const maxUserName = 255

// A usersFileVersion is one version of the users file with its own password cache, so that a reload invalidates cached
// passwords.
type usersFileVersion struct {
	byName    map[string]*user
	decoys    []passwordHash // hashes to check for unknown names; one per user, cheapest first
	anyDigest bool           // at least one user has an htdigest entry
	allDigest bool           // every user has one
	passwords *passwordVerifier
	starLines []int // the numbers of the lines that have a * in a path
}

// A user is one entry of the users file.
type user struct {
	grant    *Grant
	hash     passwordHash
	ha1      string // lower-case hex HA1 (RFC 2617 §3.2.2.2); empty if the user cannot use Digest
	hashText string // the hash as written in the file; empty for htdigest
}

// parseUsers parses lines of the form "name:hash" or "name:realm:HA1", each followed by options. Errors give only the
// line number, since a malformed line may contain a password anywhere.
//
// A file without users is an error, so that reading a file while it is being rewritten does not lock out every user.
func parseUsers(text []byte, realm string, classes []string, queue *passwordHashLimiter) (*usersFileVersion, error) {
	l := &usersFileVersion{byName: map[string]*user{}, allDigest: true, passwords: newPasswordVerifier(queue)}
	r := userParser{realm, classes}
	n := 0
	for line := range strings.Lines(string(textfile.Clean(text))) {
		n++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, u, err := r.user(line)
		if err == nil && l.byName[name] != nil {
			err = errors.New("duplicate user name")
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		l.byName[name] = u
		if hasStar(u.grant.scope) || hasStar(u.grant.publish) {
			l.starLines = append(l.starLines, n)
		}
		l.anyDigest = l.anyDigest || u.ha1 != ""
		l.allDigest = l.allDigest && u.ha1 != ""
		l.decoys = append(l.decoys, timingDecoyHash{u.hash})
	}
	if l.decoys == nil {
		return nil, errors.New("no users; add one with weir passwd")
	}
	slices.SortStableFunc(l.decoys, func(a, b passwordHash) int { return a.cost() - b.cost() })
	return l, nil
}

func hasStar(scope pathScope) bool {
	prefixes, _ := scope.(PathPrefixes)
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.Contains(p, "*") })
}

// decoy returns a password hash to check when the user is unknown, so that timing does not reveal which users exist. n,
// a hash of the user name, selects the decoy. Decoys vary in cost as the real hashes do, because a single decoy would
// reveal the users whose hashes cost more or less. Reloading the users file changes the decoy of only a few names.
func (v *usersFileVersion) decoy(n uint64) passwordHash {
	i, _ := bits.Mul64(n, uint64(len(v.decoys)))
	return v.decoys[i]
}

// A userParser parses the lines of the users file.
type userParser struct {
	realm   string
	classes []string
}

func (up userParser) user(line string) (name string, u *user, err error) {
	name, rest, ok := strings.Cut(line, ":")
	name, rest = strings.TrimSpace(name), strings.TrimSpace(rest)
	if !ok || name == "" {
		return "", nil, errors.New("expected name:hash")
	}
	if !utf8.ValidString(name) {
		return "", nil, errors.New("user name is not in UTF-8; save the file in that encoding")
	}
	if len(name) > maxUserName || strings.ContainsFunc(name, unicode.IsControl) {
		return "", nil, fmt.Errorf("user name has more than %d bytes, or control characters", maxUserName)
	}
	u = &user{grant: &Grant{Subject: name, Listed: true}}
	var options string
	if ha1, ok := strings.CutPrefix(rest, up.realm+":"); ok {
		if ha1, options = cutBlank(ha1); !isHA1(ha1) {
			return "", nil, errors.New("expected 32 hexadecimal digits after the realm, as htdigest writes")
		}
		u.ha1 = strings.ToLower(ha1)
		u.hash = htdigestHash{name + ":" + up.realm + ":", u.ha1}
		return name, u, up.options(u.grant, options)
	}
	if isOtherRealm(rest) {
		return "", nil, fmt.Errorf("htdigest entry is for another realm than %q: see -admission.realm", up.realm)
	}
	rest, options = cutBlank(rest)
	u.hashText = rest
	if u.hash, err = parsePasswordHash(rest); err != nil {
		return "", nil, err
	}
	return name, u, up.options(u.grant, options)
}

// isOtherRealm reports whether rest has the htdigest form "realm:HA1", with any realm.
func isOtherRealm(rest string) bool {
	if strings.HasPrefix(rest, "$") {
		return false
	}
	for i := range len(rest) {
		if ha1, _ := cutBlank(rest[i+1:]); rest[i] == ':' && isHA1(ha1) {
			return true
		}
	}
	return false
}

func isHA1(s string) bool {
	_, err := hex.DecodeString(s)
	return err == nil && len(s) == 32
}

// cutBlank splits s at its first space or tab.
func cutBlank(s string) (before, after string) {
	i := strings.IndexAny(s, " \t")
	if i < 0 {
		return s, ""
	}
	return s[:i], s[i:]
}

// options parses user options such as "class=gold max=2 path=/live publish=/live/a" into g, up to a comment. A
// space in a path is written as %20.
func (up userParser) options(g *Grant, s string) error {
	var paths, published PathPrefixes
	for n, option := range strings.Fields(s) {
		if option[0] == '#' {
			break
		}
		name, value, _ := strings.Cut(option, "=")
		var err error
		switch name {
		case "class":
			g.class, err = up.class(g.class, value)
		case "max":
			g.Max, err = parseMax(g.Max, value)
		case "path":
			var p string
			p, err = parsePathOption(value)
			paths = append(paths, p)
		case "publish":
			var p string
			p, err = parsePathOption(value)
			published = append(published, p)
		default:
			err = errors.New("must be class=, max=, path= or publish=")
		}
		if err != nil {
			return fmt.Errorf("option %d: %w", n+1, err)
		}
	}
	if paths != nil {
		g.scope = paths
	}
	if published != nil {
		g.publish = published
	}
	return nil
}

// class validates a class= option. Any name is accepted if no classes are configured.
func (up userParser) class(was, value string) (string, error) {
	if was != "" || value == "" {
		return "", errors.New("class= must appear once and have a name")
	}
	if len(up.classes) > 0 && !slices.Contains(up.classes, value) {
		return "", errors.New("class is not in -admission.class")
	}
	return value, nil
}

func parseMax(was int, value string) (int, error) {
	n, err := strconv.Atoi(value)
	if was != 0 || err != nil || n < 1 {
		return 0, errors.New("max= must appear once and be a positive number")
	}
	return n, nil
}

func parsePathOption(value string) (string, error) {
	p, err := proxy.CleanPath(value)
	if err != nil || !strings.HasPrefix(value, "/") {
		return "", errors.New("expected a path like /live")
	}
	return p, nil
}
