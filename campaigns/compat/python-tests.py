"""Runs a Python etcd client's tests against a store, and prints one JSON line per test.

    python-tests.py PORT CLASS PART PARTS LEFT_OUT...

PORT is the store's loopback port. CLASS is the fully qualified name of the test class, of which this process
runs the given PART.
"""

import importlib
import json
import os
import sys
import unittest


class Reporter(unittest.TestResult):
    def report(self, test, **more):
        print(json.dumps({'name': test.id().rsplit('.', 1)[-1], **more}), flush=True)

    def addSuccess(self, test):
        self.report(test)

    def addError(self, test, error):
        self.report(test, problem=self._exc_info_to_string(error, test))

    addFailure = addError


# The tests start processes of their own, which load this file again.
if __name__ == '__main__':
    port, full_name, part, parts, *left_out = sys.argv[1:]
    # The tests look for their store in these variables.
    os.environ['TOOZ_TEST_HTTP_URL'] = f'http://127.0.0.1:{port}'
    os.environ['TOOZ_TEST_ETCD_PORT'] = port
    os.environ['TOOZ_TEST_URL'] = f'etcd3+http://127.0.0.1:{port}'
    module, name = full_name.rsplit('.', 1)
    tests = getattr(importlib.import_module(module), name)
    names = [each for each in unittest.defaultTestLoader.getTestCaseNames(tests) if each not in left_out]
    unittest.TestSuite(tests(each) for each in names[int(part) :: int(parts)]).run(Reporter())
