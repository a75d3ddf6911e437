version: 1
name: move
stages:
  veto: {agent: approval, timeout: 2m, on_failure: continue, spec: {question: "Does anybody object?"}}
  dial: {agent: dial, spec: {service: cart}}
