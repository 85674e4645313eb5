//go:build !released

// This file has what the SDK of the previous release lacks.

package main

import "holdfast"

func init() { noCatchUp = holdfast.NoCatchUp }
