package codec

// This file decodes the results of Once without changing their numbers.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// DecodeResult is like json.Unmarshal, but an interface value gets a json.Number where a float64 would print other
// digits. It fails if the result would round such a number, for example in a float64 field.
func DecodeResult(text []byte, result any) error {
	// roundedTo maps what a float64 would make of each inexact number to the number itself.
	stored, roundedTo := numbersIn(text), map[string]json.Number{}
	for _, number := range stored {
		if rounded, isExact := toFloat(number); !isExact {
			roundedTo[scientific(rounded)] = number
		}
	}
	if len(roundedTo) == 0 {
		return json.Unmarshal(text, result)
	}
	if err := numberDecoder(text).Decode(result); err != nil {
		return err
	}
	restoreFloats(reflect.ValueOf(result))

	// A float64 field, or a type that decodes itself, shows its rounding when it is encoded again. surplus counts how
	// much more often each float64 occurs in the new encoding than in the stored text.
	surplus := map[string]int{}
	count := func(numbers []json.Number, change int) {
		for _, number := range numbers {
			if value, isExact := toFloat(number); isExact {
				surplus[scientific(value)] += change
			}
		}
	}
	// A result that cannot be encoded cannot be checked, and is accepted.
	encoded, _ := json.Marshal(result)
	count(numbersIn(encoded), 1)
	count(stored, -1)
	for rounded, number := range roundedTo {
		if surplus[rounded] > 0 {
			return fmt.Errorf("a float64 would round the number %s", number)
		}
	}
	return nil
}

func numberDecoder(text []byte) *json.Decoder {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder
}

func numbersIn(text []byte) (numbers []json.Number) {
	for decoder := numberDecoder(text); ; {
		token, err := decoder.Token()
		if err != nil {
			return numbers
		}
		if number, ok := token.(json.Number); ok {
			numbers = append(numbers, number)
		}
	}
}

// toFloat returns the nearest float64, and whether that prints the same significant digits.
func toFloat(number json.Number) (value float64, isExact bool) {
	value, err := number.Float64()
	return value, err == nil && significantDigits(scientific(value)) == significantDigits(number.String())
}

func scientific(value float64) string { return strconv.FormatFloat(value, 'e', -1, 64) }

func significantDigits(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}

// restoreFloats replaces each json.Number in an interface value by its float64, if that is exact.
func restoreFloats(value reflect.Value) {
	if value.CanAddr() && value.Addr().Type().Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return
	}
	switch value.Kind() {
	case reflect.Interface:
		if !value.CanSet() {
			return
		} else if number, ok := value.Interface().(json.Number); !ok {
			restoreFloats(value.Elem())
		} else if float, isExact := toFloat(number); isExact {
			value.Set(reflect.ValueOf(float))
		}
	case reflect.Pointer:
		restoreFloats(value.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len(); i++ {
			restoreFloats(value.Index(i))
		}
	case reflect.Struct:
		for i := 0; i < value.NumField(); i++ {
			if field := value.Type().Field(i); field.IsExported() || field.Anonymous && field.Type.Kind() == reflect.Struct {
				restoreFloats(value.Field(i))
			}
		}
	case reflect.Map:
		for entry := value.MapRange(); entry.Next(); {
			// The elements of a map cannot be changed in place.
			element := reflect.New(value.Type().Elem()).Elem()
			element.Set(entry.Value())
			restoreFloats(element)
			value.SetMapIndex(entry.Key(), element)
		}
	}
}
