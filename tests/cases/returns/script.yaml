version: 1
stages:
  confirm: {agent: approval, timeout: 30m, spec: {question: "Rebuild ${activate} from ${deactivate}?"}}
  rebuild: {agent: exec, spec: {command: [/bin/true]}}
