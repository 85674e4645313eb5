// Package codec encodes the keys, fingerprints and results of Once exactly as the TypeScript and Python clients do.
package codec

import (
	"bytes"
	"crypto/sha256"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	maxNameBytes        = 256
	maxKeyPrefix        = 44
	maxFingerprintBytes = 2_048
	hashLength          = 22
	maxResultBytes      = 60 << 10
)

// CheckText refuses invalid UTF-8, which JSON would replace, so that two texts would become equal.
func CheckText(text string) error {
	if !utf8.ValidString(text) {
		return fmt.Errorf("%q is not valid UTF-8", text)
	}
	return nil
}

// StoredKey replaces a key that a store could not hold by a prefix and a hash.
func StoredKey(key string) (string, error) {
	if key == "" {
		return "", errors.New("invalid key: it must not be empty")
	}
	if err := CheckText(key); err != nil {
		return "", err
	}
	if len(key) <= maxNameBytes && !strings.ContainsFunc(key, unicode.IsControl) {
		return key, nil
	}
	characters, length := []rune(key), 0
	for length < len(characters) && length < maxKeyPrefix && !unicode.IsControl(characters[length]) {
		length++
	}
	// The hash is over UTF-16, the form in which JavaScript has the key.
	var littleEndian []byte
	for _, unit := range utf16.Encode(characters) {
		littleEndian = append(littleEndian, byte(unit), byte(unit>>8))
	}
	return fmt.Sprintf("%s#sha256:%x", string(characters[:length]), sha256.Sum256(littleEndian)), nil
}

// LeaseNameOf returns the name and the value of a stored key's lease. The server needs the key behind a hashed name to
// check permissions.
func LeaseNameOf(key string) (name, value string) {
	if name = "intent:" + key; len(name) <= maxNameBytes {
		return name, ""
	}
	return fmt.Sprintf("intent:%x", sha256.Sum256([]byte(key))), key
}

// FingerprintOf hashes the canonical JSON (RFC 8785) of a value: per property for a small object, otherwise as a whole.
func FingerprintOf(request any) (string, error) {
	if request == nil {
		return "", nil
	}
	// Marshal comes first, because it refuses cycles.
	text, err := json.Marshal(request)
	if err == nil {
		err = checkVisible(reflect.ValueOf(request))
	}
	var value any
	if err == nil {
		err = numberDecoder(text).Decode(&value)
	}
	if err != nil {
		return "", err
	}
	if object, ok := value.(map[string]any); ok && len(object)*hashLength < maxFingerprintBytes {
		hashes := map[string]any{}
		for name, member := range object {
			hashes[name] = hashOf(member)
		}
		if text := canonical(hashes); len(text) <= maxFingerprintBytes {
			return text, nil
		}
	}
	return hashOf(value), nil
}

// checkVisible refuses state that JSON would lose, which would give different requests one fingerprint.
func checkVisible(value reflect.Value) (err error) {
	if !value.IsValid() || marshalsItself(value) || value.CanAddr() && marshalsItself(value.Addr()) {
		return nil
	}
	switch value.Kind() {
	case reflect.String:
		return CheckText(value.String())
	case reflect.Pointer, reflect.Interface:
		return checkVisible(value.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len() && err == nil && value.Type().Elem().Kind() != reflect.Uint8; i++ {
			err = checkVisible(value.Index(i))
		}
	case reflect.Map:
		for entry := value.MapRange(); err == nil && entry.Next(); {
			if err = checkVisible(entry.Key()); err == nil {
				err = checkVisible(entry.Value())
			}
		}
	case reflect.Struct:
		for i := 0; i < value.NumField() && err == nil; i++ {
			field := value.Type().Field(i)
			isPromoted := field.Anonymous && reflect.Indirect(value.Field(i)).Kind() == reflect.Struct
			if field.Tag.Get("json") == "-" {
				continue
			} else if !field.IsExported() && !isPromoted {
				return fmt.Errorf("JSON ignores the unexported field %s of %s", field.Name, value.Type())
			}
			err = checkVisible(value.Field(i))
		}
	}
	return err
}

func marshalsItself(value reflect.Value) bool {
	return value.Type().Implements(reflect.TypeFor[json.Marshaler]()) ||
		value.Type().Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

func hashOf(value any) string {
	hash := sha256.Sum256([]byte(canonical(value)))
	return base64.URLEncoding.EncodeToString(hash[:])[:hashLength]
}

// canonical writes a decoded JSON value as JavaScript does, with sorted properties.
func canonical(value any) string {
	var parts []string
	switch value := value.(type) {
	case map[string]any:
		parts = slices.SortedFunc(maps.Keys(value), compareInUTF16)
		for i, name := range parts {
			parts[i] = quote(name) + ":" + canonical(value[name])
		}
		return "{" + strings.Join(parts, ",") + "}"
	case []any:
		for _, item := range value {
			parts = append(parts, canonical(item))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case string:
		return quote(value)
	case json.Number:
		// An integer keeps all its digits, so that two large ids never share a fingerprint.
		number, err := value.Float64()
		if number == 0 {
			return "0"
		} else if err != nil || !strings.ContainsAny(value.String(), ".eE") {
			return value.String()
		}
		return canonical(number)
	}
	text, _ := json.Marshal(value)
	return string(text)
}

func compareInUTF16(a, b string) int {
	return slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b)))
}

// quote escapes less than encoding/json does.
func quote(text string) string {
	quoted := []byte{'"'}
	for _, b := range []byte(text) {
		if i := strings.IndexByte("\"\\\b\f\n\r\t", b); i >= 0 {
			quoted = append(quoted, '\\', `"\bfnrt`[i])
		} else if b < ' ' {
			quoted = fmt.Appendf(quoted, `\u%04x`, b)
		} else {
			quoted = append(quoted, b)
		}
	}
	return string(quoted) + `"`
}

// EncodeResult fails if the servers cannot keep a result.
func EncodeResult(result any) ([]byte, error) { return encode(result, maxResultBytes) }

// EncodeWholeResult also fails if JSON would lose a part of the result, such as an unexported field.
func EncodeWholeResult(result any, maxBytes int) ([]byte, error) {
	// Encoding comes first, because it refuses cycles.
	text, err := encode(result, maxBytes)
	if err != nil {
		return nil, err
	}
	return text, checkVisible(reflect.ValueOf(result))
}

func encode(result any, maxBytes int) ([]byte, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(result); err != nil {
		return nil, err
	}
	text := bytes.ToValidUTF8(bytes.TrimSpace(buffer.Bytes()), []byte("\uFFFD"))
	if len(text) > maxBytes {
		return nil, fmt.Errorf("it has %d bytes of JSON; at most %d are kept", len(text), maxBytes)
	}
	return text, nil
}
