package credentials

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/MicahParks/jwkset"
	"github.com/golang-jwt/jwt/v5"

	"weir/proxy/sys/textfile"
)

const (
	// maxJWTKeys bounds the number of keys, because a token without a key ID is tried against every key that supports
	// its algorithm.
	maxJWTKeys = 64
	// Minimum key sizes: an HMAC secret in bytes, and an RSA key in bits (RFC 7518 §3.2, §3.3).
	minJWTSecret = 32
	minRSA       = 2048
)

// A jwtKey is a key that verifies JWT signatures.
type jwtKey struct {
	id        string // kid; a key without one is tried for every token
	algorithm string // alg; empty allows every algorithm of the key's type
	key       any    // *rsa.PublicKey, *ecdsa.PublicKey, ed25519.PublicKey, or []byte for HMAC
}

// jwtKeys holds either public keys or an HMAC secret. Mixing them would let an attacker use a public key as the secret
// (RFC 8725 §2.1).
type jwtKeys []jwtKey

// find is a jwt.Keyfunc that returns the candidate keys for a token.
func (keys jwtKeys) find(t *jwt.Token) (any, error) {
	id, named := t.Header["kid"].(string)
	if _, ok := t.Header["kid"]; ok && !named {
		return nil, errJWTHeader
	}
	if _, ok := t.Header["crit"]; ok { // no critical extension is supported (RFC 7515 §4.1.11)
		return nil, errJWTHeader
	}
	var set jwt.VerificationKeySet
	err := errJWTKeyUnknown
	for _, k := range keys {
		switch {
		case named && k.id != "" && k.id != id:
		case !k.supports(t.Method.Alg()):
			err = errJWTKeyWrong
		default:
			set.Keys = append(set.Keys, k.key)
		}
	}
	if len(set.Keys) == 0 {
		return nil, err
	}
	return set, nil
}

// supports reports whether the key can verify signatures of an algorithm (RFC 7518 §3.1, RFC 8037 §3.1).
func (k jwtKey) supports(algorithm string) bool {
	if k.algorithm != "" && k.algorithm != algorithm {
		return false
	}
	switch key := k.key.(type) {
	case *rsa.PublicKey:
		return strings.HasPrefix(algorithm, "RS") || strings.HasPrefix(algorithm, "PS")
	case *ecdsa.PublicKey:
		return algorithm == "ES256" && key.Curve == elliptic.P256() ||
			algorithm == "ES384" && key.Curve == elliptic.P384() ||
			algorithm == "ES512" && key.Curve == elliptic.P521()
	case ed25519.PublicKey:
		return algorithm == "EdDSA"
	case []byte:
		return strings.HasPrefix(algorithm, "HS")
	}
	return false
}

// jwtFileParser returns a parser for a file that holds a JWKS, PEM public keys, or an HMAC secret. The parser fails if
// the algorithms do not suit the file: a secret allows only HMAC algorithms, and public keys allow only the others.
func jwtFileParser(algorithms []string) func([]byte) (jwtKeys, error) {
	return func(text []byte) (jwtKeys, error) {
		parse := parseJWTSecret
		switch trimmed := bytes.TrimSpace(textfile.Clean(text)); {
		case bytes.HasPrefix(trimmed, []byte("{")):
			parse = parseJWKS
		case bytes.Contains(trimmed, []byte("-----BEGIN ")):
			parse = parsePEMKeys
		}
		keys, err := parse(text)
		if err != nil {
			return nil, err
		}
		return keys, keys.checkAlgorithms(algorithms)
	}
}

func (keys jwtKeys) checkAlgorithms(algorithms []string) error {
	_, secret := keys[0].key.([]byte)
	for _, a := range algorithms {
		switch hmac := strings.HasPrefix(a, "HS"); {
		case hmac && !secret:
			return fmt.Errorf(
				"contains public keys, so tokens could be forged with %s; remove it from -admission.jwt-algorithms", a)
		case secret && !hmac:
			return fmt.Errorf("contains an HMAC secret, which cannot verify %s; set -admission.jwt-algorithms HS256", a)
		}
	}
	return nil
}

// parseJWKS parses a JWK Set (RFC 7517 §5) or a single JWK. Unusable keys are skipped, as the RFC recommends, but at
// least one must remain.
func parseJWKS(text []byte) (jwtKeys, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	text = textfile.Clean(text)
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("not a JWKS: %w", err)
	}
	if set.Keys == nil {
		set.Keys = []json.RawMessage{text}
	}
	if len(set.Keys) > maxJWTKeys {
		return nil, fmt.Errorf("more than %d keys", maxJWTKeys)
	}
	var keys jwtKeys
	msg := errors.New("the key set is empty")
	for _, raw := range set.Keys {
		k, err := parseJWK(raw)
		if err != nil {
			msg = err
			continue
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("no keys that can verify signatures: %w", msg)
	}
	return keys, nil
}

func parseJWK(raw json.RawMessage) (jwtKey, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(raw, &fields); err != nil {
		return jwtKey{}, err
	}
	// The X.509 parameters (RFC 7517 §4.6 to §4.9) play no part in verification, but jwkset rejects a key if they are
	// inconsistent. Some Auth0 keys have x5t in hexadecimal.
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { return strings.HasPrefix(name, "x5") })
	raw, err := json.Marshal(fields)
	if err != nil {
		return jwtKey{}, err
	}
	jwk, err := jwkset.NewJWKFromRawJSON(raw, jwkset.JWKMarshalOptions{}, jwkset.JWKValidateOptions{})
	if err != nil {
		return jwtKey{}, err
	}
	m := jwk.Marshal()
	if m.USE != "" && m.USE != jwkset.UseSig {
		return jwtKey{}, fmt.Errorf("key has use %q instead of sig", m.USE)
	}
	if len(m.KEYOPS) > 0 && !slices.Contains(m.KEYOPS, jwkset.KeyOpsVerify) {
		return jwtKey{}, errors.New("key_ops does not include verify")
	}
	return jwtKey{id: m.KID, algorithm: string(m.ALG), key: jwk.Key()}, checkPublicKey(jwk.Key())
}

// checkPublicKey returns an error unless key is a public key of a supported type and sufficient size.
func checkPublicKey(key any) error {
	switch k := key.(type) {
	case *rsa.PublicKey:
		if k.N.BitLen() < minRSA {
			return fmt.Errorf("RSA key has %d bits; the minimum is %d", k.N.BitLen(), minRSA)
		}
		return nil
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return nil
	}
	return fmt.Errorf("unsupported key type %T", key)
}

// parsePEMKeys parses PEM public keys and certificates. The validity period of a certificate is ignored.
func parsePEMKeys(text []byte) (jwtKeys, error) {
	var keys jwtKeys
	for block, rest := pem.Decode(textfile.Clean(text)); block != nil; block, rest = pem.Decode(rest) {
		key, err := parsePEMKey(block)
		if err == nil {
			err = checkPublicKey(key)
		}
		if err != nil {
			return nil, err
		}
		if keys = append(keys, jwtKey{key: key}); len(keys) > maxJWTKeys {
			return nil, fmt.Errorf("more than %d keys", maxJWTKeys)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("no PEM block could be decoded")
	}
	return keys, nil
}

func parsePEMKey(block *pem.Block) (any, error) {
	switch block.Type {
	case "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return c.PublicKey, nil
	}
	return nil, fmt.Errorf("contains a %s; expected a public key or certificate", block.Type)
}

// parseJWTSecret parses an HMAC secret, without trailing newlines. For a text secret it returns up to three variants
// (trimmed, untrimmed, and the raw bytes), because the token issuer may read the same file in any of these ways.
func parseJWTSecret(text []byte) (jwtKeys, error) {
	raw := bytes.TrimRight(text, "\r\n")
	if _, err := x509.ParsePKIXPublicKey(raw); err == nil {
		return nil, errors.New("contains a DER public key; convert it to PEM")
	}
	if _, err := x509.ParseCertificate(raw); err == nil {
		return nil, errors.New("contains a DER certificate; convert it to PEM")
	}
	variants := [][]byte{raw}
	if typed := bytes.Trim(textfile.Clean(text), "\n"); isText(typed) {
		variants = [][]byte{bytes.TrimSpace(typed), typed, raw}
	}
	var keys jwtKeys
	for _, secret := range variants {
		known := slices.ContainsFunc(keys, func(k jwtKey) bool { return bytes.Equal(k.key.([]byte), secret) })
		if !known && len(secret) >= minJWTSecret {
			keys = append(keys, jwtKey{key: bytes.Clone(secret)})
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("not a JWKS or PEM, and as an HMAC secret too short: %d bytes, the minimum is %d",
			len(raw), minJWTSecret)
	}
	return keys, nil
}

// isText reports whether text is printable UTF-8, as opposed to random bytes.
func isText(text []byte) bool {
	return !bytes.ContainsFunc(text, func(r rune) bool {
		return r == unicode.ReplacementChar || !unicode.IsGraphic(r) && r != '\n' && r != '\t'
	})
}
