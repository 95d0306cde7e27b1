#!/bin/sh
# For need.sh: starts no service of System V.
