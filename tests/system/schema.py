"""Validates documents with the jsonschema package.

Reads {"schema": ..., "documents": [...]}. Prints the first error of each document, or null. Also prints, for each
closed mapping of the schema that the first document uses, a JSON pointer to that use and the keys that are allowed.
"""

import json
import sys

from jsonschema import Draft7Validator, exceptions, validators


def pointers(value, pointer=""):
    if isinstance(value, (dict, list)):
        yield id(value), pointer
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from pointers(inner, pointer + "/" + str(key).replace("~", "~0").replace("/", "~1"))


def allowed_keys(schema, document):
    places, found = dict(pointers(document)), {}

    def properties(validator, keys, instance, mapping):
        is_record = mapping.get("additionalProperties") is False and "minProperties" not in mapping
        if is_record and isinstance(instance, dict) and set(instance) <= set(keys):
            found.setdefault(id(mapping), [places[id(instance)], list(keys)])
        yield from Draft7Validator.VALIDATORS["properties"](validator, keys, instance, mapping)

    validators.extend(Draft7Validator, {"properties": properties})(schema).is_valid(document)
    return list(found.values())


def first_error(validator, document):
    error = exceptions.best_match(validator.iter_errors(document))
    return error and f"{'/'.join(map(str, error.absolute_path))}: {error.message[:200]}"


request = json.load(sys.stdin)
schema, documents = request["schema"], request["documents"]
Draft7Validator.check_schema(schema)
assert validators.validator_for(schema, None) is Draft7Validator
# With this key, jsonschema would replace the extended validator.
del schema["$schema"]
errors = [first_error(Draft7Validator(schema), document) for document in documents]
json.dump({"errors": errors, "allowed": allowed_keys(schema, documents[0])}, sys.stdout)
