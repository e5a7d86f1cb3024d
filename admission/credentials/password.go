package credentials

import (
	"crypto/md5"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"
)

const (
	// maxPassword is the maximum length of a password in bytes. bcrypt hashes only the first 72 bytes.
	maxPassword = 1024
	maxBcrypt   = 72
	// maxBcryptCost is the highest accepted bcrypt cost. At this cost a check takes 2 s or more.
	maxBcryptCost = 15
	// The highest accepted argon2id parameters: memory in KiB per concurrent check, iterations, and parallelism.
	maxArgonMemory, maxArgonTime, maxArgonLanes = 256 << 10, 16, 16
)

// A passwordHash is the stored hash of a user's password.
type passwordHash interface {
	matches(password string) bool
	cost() int // approximate µs per check; 0 if too cheap to queue or cache
}

// A timingDecoyHash takes as long as the hash that it wraps, but never matches. It hides whether a user exists.
type timingDecoyHash struct{ passwordHash }

func (h timingDecoyHash) matches(password string) bool {
	h.passwordHash.matches(password)
	return false
}

// A bcryptHash is a bcrypt password hash. bcrypt ignores everything after 72 bytes, so longer passwords are rejected,
// after the same amount of work.
type bcryptHash struct {
	text   []byte
	rounds int // the bcrypt cost: log2 of the iteration count
}

func (h *bcryptHash) matches(password string) bool {
	seen := password[:min(len(password), maxBcrypt)]
	return bcrypt.CompareHashAndPassword(h.text, []byte(seen)) == nil && len(password) <= maxBcrypt
}

func (h *bcryptHash) cost() int { return 50 << h.rounds }

// An argonHash is an argon2id password hash (RFC 9106).
type argonHash struct {
	memory, time uint32
	lanes        uint8
	salt, sum    []byte
}

func (h *argonHash) matches(password string) bool {
	sum := argon2.IDKey([]byte(password), h.salt, h.time, h.memory, h.lanes, uint32(len(h.sum)))
	return subtle.ConstantTimeCompare(sum, h.sum) == 1
}

func (h *argonHash) cost() int { return 1 + int(h.memory*h.time) }

// An htdigestHash is the HA1 of an htdigest line: the MD5 of "user:realm:password". prefix is "user:realm:".
type htdigestHash struct{ prefix, ha1 string }

func (h htdigestHash) matches(password string) bool {
	return subtle.ConstantTimeCompare([]byte(md5Hex(h.prefix+password)), []byte(h.ha1)) == 1
}

func (h htdigestHash) cost() int { return 0 }

func md5Hex(s string) string {
	sum := md5.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}

// parsePasswordHash parses a bcrypt hash, as written by htpasswd -B, or an argon2id hash.
func parsePasswordHash(s string) (passwordHash, error) {
	var kind string
	switch {
	case strings.HasPrefix(s, "$2a$"), strings.HasPrefix(s, "$2b$"), strings.HasPrefix(s, "$2y$"):
		return parseBcrypt(s)
	case strings.HasPrefix(s, "$argon2id$"):
		return parseArgon(s)
	case strings.HasPrefix(s, "$argon2"):
		kind = "argon2i or argon2d"
	case strings.HasPrefix(s, "$apr1$"), strings.HasPrefix(s, "$1$"):
		kind = "MD5"
	case strings.HasPrefix(s, "{SHA"), strings.HasPrefix(s, "{SSHA"):
		kind = "SHA1"
	case strings.HasPrefix(s, "$5$"), strings.HasPrefix(s, "$6$"):
		kind = "crypt"
	default:
		kind = "unknown format"
	}
	return nil, fmt.Errorf("unsupported password hash, %s: use htpasswd -B (bcrypt), argon2id or htdigest", kind)
}

func parseBcrypt(s string) (passwordHash, error) {
	const alphabet = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	if len(s) != 60 || s[6] != '$' || strings.Trim(s[7:], alphabet) != "" {
		return nil, errors.New("malformed bcrypt hash; expected $2y$10$ and 53 characters")
	}
	cost, err := bcrypt.Cost([]byte(s))
	if err != nil || cost > maxBcryptCost {
		return nil, fmt.Errorf("bcrypt cost must be from %d to %d", bcrypt.MinCost, maxBcryptCost)
	}
	return &bcryptHash{[]byte(s), cost}, nil
}

// parseArgon parses a hash of the form $argon2id$v=19$m=65536,t=3,p=4$salt$hash.
func parseArgon(s string) (passwordHash, error) {
	f := strings.Split(s, "$")
	if len(f) != 6 || f[2] != "v=19" {
		return nil, errors.New("malformed argon2id hash; expected $argon2id$v=19$m=65536,t=3,p=4$salt$hash")
	}
	p := strings.Split(f[3], ",")
	if len(p) != 3 {
		return nil, errors.New("argon2id parameters must be m, t and p")
	}
	memory, memoryOK := parseArgonParam(p[0], "m=", maxArgonMemory)
	time, timeOK := parseArgonParam(p[1], "t=", maxArgonTime)
	lanes, lanesOK := parseArgonParam(p[2], "p=", maxArgonLanes)
	if !memoryOK || !timeOK || !lanesOK || memory < 8*lanes {
		return nil, fmt.Errorf("argon2id needs m from 8*p to %d, t from 1 to %d, and p from 1 to %d", maxArgonMemory,
			maxArgonTime, maxArgonLanes)
	}
	salt, saltErr := base64.RawStdEncoding.Strict().DecodeString(f[4])
	sum, sumErr := base64.RawStdEncoding.Strict().DecodeString(f[5])
	if saltErr != nil || sumErr != nil || len(salt) < 8 || len(salt) > 64 || len(sum) < 16 || len(sum) > 64 {
		return nil, errors.New("argon2id needs a salt of 8 to 64 bytes and a hash of 16 to 64, in unpadded base64")
	}
	return &argonHash{uint32(memory), uint32(time), uint8(lanes), salt, sum}, nil
}

// parseArgonParam parses an argon2 parameter such as "t=3", and reports whether it is between 1 and limit.
func parseArgonParam(s, name string, limit uint64) (uint64, bool) {
	s, named := strings.CutPrefix(s, name)
	n, err := strconv.ParseUint(s, 10, 32)
	return n, named && err == nil && n >= 1 && n <= limit
}
